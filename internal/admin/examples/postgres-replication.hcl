# PostgreSQL 15 with its own streaming replication. Synchronous commits survive a failover.
#
# [each node] Install the package and admit the standbys. Replace "secret" with the same password on each node:
#     apt install -y postgresql
#     systemctl disable --now postgresql postgresql@15-main
#     echo 'host postgres,replication hanode_replication samenet scram-sha-256' >> /etc/postgresql/15/main/pg_hba.conf
#     (umask 077; echo 'secret' > /etc/postgresql/replication.password)
# [other nodes] Remove the local data, which will be cloned from the first node:
#     rm -r /var/lib/postgresql/15/main
service "db" {
  nodes = ["a", "b"]
  vip "10.0.0.61/24" {}
  replication {
    engine         = "postgres"
    data_directory = "/var/lib/postgresql/15/main"
    password_file  = "/etc/postgresql/replication.password"
  }
  process "postgres" {
    start         = ["/usr/lib/postgresql/15/bin/postgres", "-D", "/etc/postgresql/15/main", "-h", "*"]
    user          = "postgres"
    standby       = "hot"
    stop_signal   = "INT"
    start_timeout = "10m"
  }
  check "sql" {
    postgres = "host=/run/postgresql user=postgres"
    every    = "6s" # each run starts a server process
    timeout  = "5s"
  }
}
