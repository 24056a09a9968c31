# vrrp_instance empty, z.conf:4
service "empty" {
  nodes    = ["b", "a"]
  failback = "automatic"
}
