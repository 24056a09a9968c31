# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance pbx, pbx1.conf:6
service "pbx" {
  nodes    = ["pbx1", "pbx2"]
  failback = "automatic"

  # pbx1.conf:1
  check "pbx" {
    exec     = ["/usr/sbin/asterisk", "-rx", "core show uptime"]
    user     = "root"
    every    = "5s"
    timeout  = "5s"
    failures = 3
    from     = ["active", "standby"]
  }

  # pbx1.conf:18
  hook "notify-master" {
    at      = "after-start"
    exec    = ["/usr/local/bin/take-address", "203.0.113.100"]
    user    = "root"
    timeout = "1m"
  }
}
