# MariaDB 10.11 with semisynchronous replication on two nodes. Acknowledged InnoDB commits survive a failover.
#
# [each node] Install the package. Replace "secret" with the same password on each node:
#     apt install -y mariadb-server
#     systemctl disable --now mariadb
#     (umask 077; echo 'secret' > /etc/mysql/replication.password)
# [other nodes] Remove the local data, which will be cloned from the first node:
#     rm -r /var/lib/mysql

service "mariadb" {
  nodes = ["a", "b"]
  vip "10.0.0.64/24" {}
  replication {
    engine         = "mariadb"
    data_directory = "/var/lib/mysql"
    password_file  = "/etc/mysql/replication.password"
  }
  process "mariadb" {
    # MariaDB starts read-only and follows no server, and hanode then gives it its role.
    start = ["/usr/sbin/mariadbd", "--read-only", "--skip-slave-start", "--log-bin=binlog", "--log-slave-updates", "--relay-log=relay",
    "--bind-address=*", "--skip-name-resolve"]
    user              = "mysql"
    standby           = "hot"
    runtime_directory = "/run/mysqld"
    stop_timeout      = "5m"
    start_timeout     = "10m"
  }
  check "sql" {
    mysql   = "mysql@unix(/run/mysqld/mysqld.sock)/"
    timeout = "5s"
  }
}
