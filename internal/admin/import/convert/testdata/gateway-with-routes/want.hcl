# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_sync_group gateway, gw1.conf:1
service "gateway" {
  nodes    = ["gw1", "gw2"]
  failback = "automatic"

  # gw1.conf:22
  vip "10.1.0.1/16" {
    interface = "eth1"
    mac       = "00:00:5e:00:01:0b"
  }

  # gw1.conf:35
  vip "203.0.113.2/28" {
    interface = "eth0"
    routes    = ["default via 203.0.113.1 dev eth0"]
  }

  # gw1.conf:38
  vip "2001:db8::2/64" {
    interface = "eth0"
  }

  # gw1.conf:25
  check "link-eth0" {
    exec = ["/usr/bin/grep", "-qx", "1", "/sys/class/net/eth0/carrier"]
    from = ["active", "standby"]
  }

  # gw1.conf:26
  check "link-eth1" {
    exec = ["/usr/bin/grep", "-qx", "1", "/sys/class/net/eth1/carrier"]
    from = ["active", "standby"]
  }

  # gw1.conf:6
  hook "notify-master" {
    at      = "after-announce"
    exec    = ["/etc/keepalived/nat.sh", "on"]
    user    = "root"
    timeout = "1m"
  }

  # gw1.conf:11
  alert "noc" {
    mail = "noc@example.org"
  }

  # gw1.conf:12
  alert "night" {
    mail = "night@example.org"
  }
}
