# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance DB, db1.conf:9
service "db" {
  nodes = ["db1", "db2"]

  # db1.conf:17
  vip "192.0.2.33/25" {
    interface = "eth1"
  }

  # db1.conf:4
  check "ask-db" {
    exec     = ["/usr/bin/python3", "/etc/keepalived/ask_db.py", "--socket", "/run/mysqld/mysqld.sock"]
    user     = "root"
    every    = "10s"
    timeout  = "5s"
    failures = 1
    from     = ["active", "standby"]
  }

  # db1.conf:18
  hook "notify" {
    at      = "after-announce"
    exec    = ["/etc/keepalived/tell.py", "INSTANCE", "DB", "MASTER", "100"]
    user    = "root"
    timeout = "1m"
  }

  # db1.conf:18
  hook "notify-stop" {
    at      = "after-stop"
    exec    = ["/etc/keepalived/tell.py", "INSTANCE", "DB", "BACKUP", "100"]
    user    = "root"
    timeout = "1m"
  }
}
