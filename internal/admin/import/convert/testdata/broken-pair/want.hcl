# keepalived takes over at most 8s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "8s"
}

# vrrp_instance VI_1, p.conf:8
service "vi-1" {
  nodes = ["p", "q"]

  # p.conf:19
  vip "192.0.2.9/24" {
    interface = "eth0"
  }

  # p.conf:20
  vip "192.0.2.10/24" {
    interface = "eth0"
  }

  # p.conf:1
  check "check" {
    exec     = ["/srv/open/check.sh"]
    user     = "root"
    every    = "2s"
    timeout  = "2s"
    failures = 1
    from     = ["active", "standby"]
  }
}
