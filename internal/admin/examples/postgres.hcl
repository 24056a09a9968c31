# PostgreSQL 15 with a replicated data directory. Synchronous commits survive a failover.
#
# [each node] Install the package and disable its systemd unit:
#     apt install -y postgresql
#     systemctl disable --now postgresql postgresql@15-main
# [other nodes] Remove the local data, which will be replicated from the first node:
#     rm -r /var/lib/postgresql/15/main
# [first node] Move the existing data into a volume:
#     hanode volume adopt db/data --from /var/lib/postgresql/15/main
#
# To allow logins from your network, edit /etc/postgresql/15/main/pg_hba.conf on both nodes.

service "db" {
  nodes = ["a", "b"]

  vip "10.0.0.51/24" {}

  volume "data" {
    path = "/var/lib/postgresql/15/main"
    mode = "sync-on-fsync"
  }

  # After a failover, postmaster.pid contains a PID from the other node. Remove the file unless a local process with that PID uses this directory.
  hook "stale-pid" {
    at   = "before-start"
    exec = ["/bin/sh", "-c", "[ \"/proc/$(head -n 1 \"$0/postmaster.pid\")/cwd\" -ef \"$0\" ] || rm -f \"$0/postmaster.pid\"", "/var/lib/postgresql/15/main"]
  }

  process "postgres" {
    start         = ["/usr/lib/postgresql/15/bin/postgres", "-D", "/etc/postgresql/15/main", "-h", "*", "-c", "recovery_init_sync_method=syncfs"]
    user          = "postgres"
    stop_signal   = "INT"
    stop_timeout  = "60s"
    start_timeout = "10m"
  }

  check "sql" {
    postgres = "host=/run/postgresql user=postgres"
    timeout  = "5s"
  }
}
