# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance registry, a.conf:1
service "registry" {
  nodes    = ["a", "b"]
  failback = "automatic"

  # a.conf:7
  vip "192.0.2.60/24" {
    interface = "eth0"
  }

  # a.conf:9
  hook "notify-master" {
    at      = "after-announce"
    exec    = ["/usr/bin/systemctl", "start", "push-files"]
    user    = "root"
    timeout = "1m"
  }

  # a.conf:10
  hook "notify-backup" {
    at      = "after-stop"
    exec    = ["/usr/bin/systemctl", "stop", "push-files"]
    user    = "root"
    timeout = "1m"
  }
}
