# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance sip, dir1.conf:4
service "sip" {
  nodes    = ["a", "b"]
  failback = "automatic"

  # dir1.conf:10
  vip "192.0.2.50/24" {
    interface = "eth0"
  }
}

# virtual_server, dir1.conf:13
service "lvs" {
  nodes = ["a", "b"]
  run   = "everywhere"

  # dir1.conf:13
  process "keepalived" {
    start = ["/usr/sbin/keepalived", "--dont-fork", "--check", "--log-console", "--use-file", "/etc/keepalived/keepalived.conf"]
    ready = "started"
  }
}
