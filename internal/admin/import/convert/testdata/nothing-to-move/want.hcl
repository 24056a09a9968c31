# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance empty, z.conf:4
service "empty" {
  nodes    = ["b", "a"]
  failback = "automatic"
}
