# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance vault, v1.conf:6
service "vault" {
  nodes = ["v1", "v2"]

  # v1.conf:13
  vip "192.0.2.61/24" {
    interface = "eth0"
  }

  # v1.conf:1
  check "sealed" {
    exec     = ["/usr/bin/curl", "-sf", "http://127.0.0.1:8200/v1/sys/health"]
    user     = "root"
    every    = "2s"
    timeout  = "2s"
    failures = 2
    from     = ["active", "standby"]
  }
}
