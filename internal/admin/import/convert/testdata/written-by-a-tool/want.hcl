# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance cloud_internal_vip_51, ctl2.conf:9
service "cloud-internal-vip-51" {
  nodes = ["ctl2", "ctl1"]

  # ctl2.conf:17
  vip "198.51.100.250/32" {
    interface = "bond0.210"
  }

  # ctl2.conf:2
  check "check-alive" {
    exec     = ["/check_alive.sh"]
    user     = "root"
    every    = "2s"
    timeout  = "2s"
    failures = 2
    from     = ["active", "standby"]
  }
}
