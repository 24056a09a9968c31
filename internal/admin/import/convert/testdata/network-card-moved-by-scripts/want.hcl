# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance card, x.conf:1
service "card" {
  nodes    = ["x", "y"]
  failback = "automatic"

  # x.conf:8
  hook "notify-master" {
    at      = "after-start"
    exec    = ["/bin/sh", "-c", "/opt/card/attach.sh; logger attached"]
    user    = "root"
    timeout = "1m"
  }

  # x.conf:9
  hook "notify-backup" {
    at      = "after-stop"
    exec    = ["/opt/card/detach.sh"]
    user    = "root"
    timeout = "1m"
  }
}
