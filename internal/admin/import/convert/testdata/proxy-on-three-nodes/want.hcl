# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance front, n1.conf:13
service "front" {
  nodes    = ["n1", "n2", "n3"]
  failback = "automatic"

  # n1.conf:24
  vip "192.0.2.20/24" {
    interface = "ens18"
  }

  # n1.conf:7
  check "proxy-lives" {
    exec     = ["/usr/bin/pgrep", "-x", "haproxy"]
    user     = "nobody"
    every    = "2s"
    timeout  = "2s"
    failures = 1
    from     = ["active", "standby"]
  }
}
