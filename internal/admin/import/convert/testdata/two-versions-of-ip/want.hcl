# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance v4, six.conf:1
service "v4" {
  nodes    = ["a", "b"]
  failback = "automatic"

  # six.conf:7
  vip "192.0.2.4/24" {
    interface = "eth0"
  }

  # six.conf:10
  vip "2001:db8::4/64" {
    interface = "eth0"
  }

  # six.conf:11
  vip "2001:db8:1::4/64" {
    interface = "eth1"
  }
}

# vrrp_instance v6, six.conf:14
service "v6" {
  nodes    = ["a", "b"]
  failback = "automatic"

  # six.conf:23
  vip "2001:db8::5/64" {
    interface = "eth0"
  }
}
