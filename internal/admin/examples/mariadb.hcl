# MariaDB with a replicated data directory. Commits that it has flushed to disk survive a failover.
#
# [each node] Install the package and disable its systemd unit:
#     apt install -y mariadb-server
#     systemctl disable --now mariadb
# [other nodes] Remove the local data, which will be replicated from the first node:
#     rm -r /var/lib/mysql
# [first node] Move the existing data into a volume:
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
    start         = ["/usr/sbin/mariadbd", "--bind-address=*", "--skip-name-resolve"] # so that clients do not wait for an unreachable name server
    user          = "mysql"
    stop_timeout  = "5m"
    start_timeout = "10m"
  }

  check "sql" {
    mysql   = "mysql@unix(/run/mysqld/mysqld.sock)/"
    every   = "2s"
    timeout = "5s"
  }
}
