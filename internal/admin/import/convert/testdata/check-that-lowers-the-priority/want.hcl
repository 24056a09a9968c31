# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance VI_1, web1.conf:8
service "vi-1" {
  nodes          = ["web1", "web2"]
  failback       = "automatic"
  failback_after = "30s"

  # web1.conf:16
  vip "192.0.2.200/24" {
    interface = "eth0"
  }

  # web1.conf:1
  check "chk-http" {
    exec     = ["/bin/sh", "-c", "pidof nginx || exit 1"]
    user     = "root"
    every    = "2s"
    timeout  = "2s"
    failures = 2
    from     = ["active", "standby"]
  }
}
