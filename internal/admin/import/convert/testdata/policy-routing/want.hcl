# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance uplink, fw1.conf:1
service "uplink" {
  nodes    = ["fw1", "fw2"]
  failback = "automatic"

  # fw1.conf:8
  vip "203.0.113.2/28" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:15"
    routes = [
      "198.51.100.0/24 src 203.0.113.2 via 203.0.113.1 dev eth0",
      "0.0.0.0/0 via 203.0.113.1 table 100 metric 10",
      "192.168.40.0/24 dev eth2",
      "blackhole 10.99.0.0/16",
      "192.168.50.0/24 via 203.0.113.3 src 203.0.113.11",
    ]
    rules = [
      "priority 16384 from 10.1.0.0/16 table 100",
      "priority 16383 to 192.168.2.0/24 table 100",
      "from ::/0 fwmark 0x10/0xff table 100 priority 500",
    ]
  }

  # fw1.conf:11
  vip "2001:db8::2/64" {
    interface = "eth0"
    routes    = ["::/0 via 2001:db8::1 table 100"]
  }
}

# vrrp_instance second, fw1.conf:30
service "second" {
  nodes = ["fw1", "fw2"]

  # fw1.conf:36
  vip "192.0.2.2/28" {
    interface = "eth1"
  }
}
