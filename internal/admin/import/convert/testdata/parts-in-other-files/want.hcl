# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance split, main.conf:2
service "split" {
  nodes    = ["b", "a"]
  failback = "automatic"

  # common.inc:4
  vip "192.0.2.3/24" {
    interface = "eth0"
  }

  # parts/check.conf:1
  check "port" {
    tcp      = "127.0.0.1:443"
    every    = "3s"
    timeout  = "3s"
    failures = 1
    from     = ["active", "standby"]
  }
}
