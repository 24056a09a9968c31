# MariaDB: every transaction that it has acknowledged is on both nodes.
#
# On each node:
#     apt install -y mariadb-server
#     systemctl disable --now mariadb
# On the others, which get the files of the first node:
#     rm -r /var/lib/mysql
# On the first node:
#     hanode volume adopt mariadb/data --from /var/lib/mysql

service "mariadb" {
  nodes = ["a", "b"]

  vip "10.0.0.54/24" {}

  volume "data" {
    path = "/var/lib/mysql"
    mode = "sync-on-fsync"
  }

  hook "run" {
    at   = "before-start"
    exec = ["/usr/bin/install", "-d", "-o", "mysql", "-g", "mysql", "/run/mysqld"]
  }

  process "mariadb" {
    start         = ["/usr/sbin/mariadbd", "--bind-address=*", "--skip-name-resolve"] # else clients wait for a name server that is gone
    user          = "mysql"
    stop_timeout  = "5m"
    start_timeout = "10m"
  }

  check "sql" {
    exec    = ["/usr/bin/mariadb", "-e", "select 1"]
    every   = "2s"
    timeout = "5s"
  }
}
