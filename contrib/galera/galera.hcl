# MariaDB with Galera on both nodes, and one address for the users of each node.

service "galera" {
  nodes        = ["a", "b"]
  run          = "everywhere"
  on_partition = "stop"

  process "mariadb" {
    start             = ["/usr/local/bin/galera-node", "start"]
    user              = "mysql"
    runtime_directory = "/run/mysqld"
    start_timeout     = "1h" # includes a full state transfer
    stop_timeout      = "2m"
  }

  check "synced" {
    exec    = ["/usr/local/bin/galera-node", "check"]
    user    = "mysql"
    timeout = "5s"

    on_failure {
      restarts = 0 # a node without a Galera quorum rejoins automatically
    }
  }

  on_failure {
    restarts = 1000 # MariaDB exits if it finds no cluster to join within 30 s
  }
}

service "users-a" {
  nodes          = ["a", "b"]
  requires       = ["galera"]
  failback       = "automatic"
  failback_after = "10s"

  vip "10.0.0.61/24" {}
}

service "users-b" {
  nodes          = ["b", "a"]
  requires       = ["galera"]
  failback       = "automatic"
  failback_after = "10s"

  vip "10.0.0.62/24" {}
}
