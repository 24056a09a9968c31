# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance edge, edge.conf:1
service "edge" {
  nodes    = ["a", "b"]
  failback = "automatic"

  # edge.conf:8
  vip "198.51.100.100/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.101/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.102/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.103/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.104/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.105/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.106/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.107/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.108/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.109/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.110/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.111/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.112/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.113/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.114/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }

  # edge.conf:11
  vip "198.51.100.115/24" {
    interface = "eth0"
    mac       = "00:00:5e:00:01:3d"
  }
}

# additional addresses of edge
service "edge-more" {
  nodes    = ["a", "b"]
  requires = ["edge"]

  # edge.conf:11
  vip "198.51.100.116/24" {
    interface = "eth0"
    mac       = "virtual"
  }

  # edge.conf:11
  vip "198.51.100.117/24" {
    interface = "eth0"
    mac       = "virtual"
  }

  # edge.conf:11
  vip "198.51.100.118/24" {
    interface = "eth0"
    mac       = "virtual"
  }
}
