# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance VI_1, sample.conf:17
service "vi-1" {
  nodes    = ["a", "b"]
  failback = "automatic"

  # sample.conf:28
  vip "192.0.2.16/32" {
    interface = "eth0"
  }

  # sample.conf:29
  vip "192.0.2.17/32" {
    interface = "eth0"
  }
}
