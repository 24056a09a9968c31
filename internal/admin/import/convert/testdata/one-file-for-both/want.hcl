# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance site, keepalived.conf:10
service "site" {
  nodes    = ["east", "west"]
  failback = "automatic"

  # keepalived.conf:24
  vip "192.0.2.10/24" {
    interface = "eth0"
  }

  # keepalived.conf:24
  vip "192.0.2.11/24" {
    interface = "eth0"
  }

  # keepalived.conf:24
  vip "192.0.2.12/24" {
    interface = "eth0"
  }

  # keepalived.conf:6
  check "web" {
    exec     = ["/usr/bin/pgrep", "-x", "nginx"]
    every    = "1s"
    timeout  = "5s"
    failures = 1
    from     = ["active", "standby"]
  }
}
