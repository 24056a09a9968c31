# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance VI_1, left.conf:3
service "vi-1" {
  nodes    = ["left", "right"]
  failback = "automatic"

  # left.conf:9
  vip "192.0.2.101/32" {
    interface = "eth0"
  }
}

# vrrp_instance VI_2, right.conf:12
service "vi-2" {
  nodes    = ["right", "left"]
  failback = "automatic"

  # right.conf:18
  vip "192.0.2.102/32" {
    interface = "eth0"
  }
}
