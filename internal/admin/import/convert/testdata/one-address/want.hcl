# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance V, first.conf:1
service "v" {
  nodes    = ["first", "second"]
  failback = "automatic"

  # first.conf:5
  vip "192.0.2.1/24" {}
}
