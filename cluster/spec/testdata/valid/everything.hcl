# Every key of the language, none with its default.
cluster {
  profile          = "fast"
  lease            = "400ms"
  max_failovers    = 5
  failovers_within = "1h"

  apply_needs_admin = true

  verify_every  = "24h"
  verify_ignore = ["network.redundant"]

  console_url = "https://ops.example.org/hanode"
}

node "a" {
  site     = "paris"
  capacity = 200

  watchdog         = "/dev/watchdog"
  watchdog_timeout = "30s"
}

node "b" {
  vote = false
}

witness "w" {
  site = "lyon"
}

alert "all" {
  webhook = "https://example.org/alarm"
  combine = true
}

service "proxy" {
  nodes = ["a", "b"]
  run   = "everywhere"

  on_partition = "stop"

  process "nginx" {
    systemd = "nginx.service"
  }
}

service "batch" {
  nodes = ["b"]
  group = "office"
  after = ["shared"]
}

service "db" {
  nodes           = ["a", "b"]
  failover        = "manual"
  failback        = "automatic"
  site_failover   = "automatic"
  failback_after  = "5m"
  max_loss        = "8s"
  site_timeout    = "10s"
  approvers       = ["alice", "bob"]
  requires        = ["proxy"]
  apart           = ["batch"]
  same_files      = ["/etc/nginx/nginx.conf"]
  priority        = 200
  load            = 40
  healthy         = 2
  detection       = "fast"
  cold_start_wait = "2m"
  alone_ack       = "memory"
  witness_lost    = "hold"
  fence           = "try"

  vip "10.0.0.50/24" {
    interface = "eth0"
    mac       = "virtual"
    announce  = "ready"
    sites     = ["paris"]
  }

  hostname = "db.example.org"

  vip "2001:db8::50/64" {
    interface            = "eth0"
    alternate_interfaces = ["eth1"]
    routes               = ["default via 2001:db8::1 table 100"]
    rules                = ["priority 100 from 2001:db8::50 table 100"]
  }

  volume "data" {
    path         = "/srv/data"
    backing      = "/srv/bytes"
    mode         = "async"
    max_lag      = "5s"
    journal_size = "2GiB"
    resync_rate  = "50MiB"
    scrub        = "24h"
    passthrough  = true
    compress     = true
    suid         = true
    dev          = true
  }

  volume "log" {
    path = "/srv/log"
    mode = "sync-on-fsync"
  }

  dns "db.example.org" {
    server    = "10.0.0.2"
    key       = "/etc/hanode/db.key"
    ttl       = "5s"
    read_back = ["10.0.0.3:5353"]
  }

  remote "lyon" {
    nodes    = ["c"]
    mode     = "async"
    max_lag  = "1m"
    max_rate = "10MiB"
    compress = true
    on_lag   = "slow"
  }

  memory "cache" {
    size       = "64MiB"
    checkpoint = "timed"
    every      = "100ms"
  }

  process "app" {
    start             = ["/usr/bin/app", "--name", "costs $${5}", "a \"b\" \\ c"]
    stop              = ["/usr/bin/app", "--stop"]
    stop_signal       = "QUIT"
    signal_after_stop = true
    stop_timeout      = "1m30s"
    start_timeout     = "5m"
    ready             = "notify"
    standby           = "hot"
    promote           = ["/usr/bin/app", "--promote"]
    user              = "app"
    group             = "www-data"
    groups            = ["ssl-cert"]
    umask             = "0027"
    no_new_privileges = true
    allow_unfenced    = true
    dir               = "/srv"
    env               = { LANG = "C", "PORT" = "80" }
    environment_file  = "/etc/default/app"
    runtime_directory = "/run/app"
    capabilities      = ["CAP_NET_BIND_SERVICE"]
    memory_max        = "4GiB"
    files_max         = 65536
  }

  process "agent" {
    ocf    = "heartbeat:pgsql"
    params = { pgctl = "/usr/bin/pg_ctl" }

    effect          = "processes"
    monitor_every   = "5s"
    monitor_timeout = "30s"
  }

  check "tcp" {
    tcp      = ":5432"
    every    = "500ms"
    timeout  = "200ms"
    failures = 5
    from     = ["active", "standby"]

    on_failure {
      restarts = 0
      then     = "ignore"
    }
  }

  check "http" {
    http = "http://127.0.0.1:8080/health"
    for  = "30s"
  }

  check "postgres" { postgres = "host=/run/postgresql user=postgres" }
  check "mysql" { mysql = "check@unix(/run/mysqld/mysqld.sock)/" }
  check "dns" { dns = "example.org@127.0.0.1" }
  check "redis" { redis = "127.0.0.1:6379" }
  check "smtp" { smtp = "127.0.0.1:25" }
  check "rpc" { rpc = "127.0.0.1:111" }
  check "ping" {
    ping   = "10.0.0.1"
    strict = true
  }

  check "exec" {
    exec  = ["/usr/local/bin/check", "-v"]
    user  = "app"
    group = "www-data"

    allow_unfenced = true
  }

  check "systemd" { systemd = "app.service" }
  check "ocf" { ocf = "heartbeat:pgsql" }
  check "plugin" { plugin = ["/usr/local/bin/check", "-w", "1"] }
  check "raid" { raid = "/dev/md0" }

  check "file" {
    file    = "/srv/ready"
    max_age = "5m"
  }

  check "disk" {
    disk     = "/srv"
    min_free = "1GiB"
  }

  check "deep" {
    ocf    = "heartbeat:pgsql"
    params = { pgdata = "/srv/db" }
    depth  = 10
  }

  check "login" {
    mysql         = "check@tcp(127.0.0.1:3306)/"
    password_file = "/etc/hanode/mysql.password"
  }

  check "nfs" {
    rpc     = "127.0.0.1:111"
    program = "nfs"
  }

  check "heartbeat" { heartbeat = "app" }

  on_failure {
    restarts = 1
    within   = "5m"
    backoff  = "45s"
    then     = "stop"
  }

  verify "license" {
    exec        = ["/usr/bin/test", "-r", "/etc/license"]
    timeout     = "1s"
    remedy      = "install the license"
    user        = "nobody"
    group       = "nogroup"
    on          = "standby"
    before_move = true
  }

  verify "dump" {
    exec     = ["/usr/local/bin/check-dump"]
    severity = "warn"
  }

  hook "tell" {
    at      = "after-start"
    exec    = ["/usr/local/bin/tell", "up"]
    timeout = "3s"
  }

  hook "migrate" {
    at       = "before-start"
    exec     = ["/usr/bin/app", "--migrate"]
    process  = "app"
    user     = "app"
    group    = "www-data"
    may_fail = true

    allow_unfenced = true
  }

  rewind {
    keep     = "48h"
    max_size = "100GiB"
    min_free = "10GiB"
    nodes    = ["b"]
    dir      = "/srv/rewind/db"
  }

  drill {
    every      = "168h"
    at         = "Sun 03:30"
    timezone   = "Europe/Paris"
    timeout    = "20m"
    nodes      = ["b"]
    memory_max = "1GiB"
  }

  backup "offsite" {
    exec             = ["/usr/bin/restic", "backup", "/var/lib/app"]
    every            = "12h"
    at               = "02:00"
    timezone         = "UTC"
    timeout          = "6h"
    nodes            = ["b"]
    user             = "app"
    group            = "www-data"
    env              = { RESTIC_REPOSITORY = "/mnt/backup" }
    environment_file = "/etc/restic.env"
  }

  alert "page" {
    exec     = ["/usr/local/bin/page"]
    severity = "crit"
    repeat   = "10m"
    combine  = true
    user     = "app"
    group    = "www-data"
  }

  alert "mail" { mail = "oncall@example.org" }
  alert "screen" { console = "/dev/ttyS0" }
  alert "log" { syslog = "udp://10.0.0.9:514" }
}

fence_device "pdu" {
  agent        = "fence_apc"
  nodes        = ["a", "b"]
  plugs        = ["1", "2"]
  params       = { ip = "10.0.9.1" }
  secrets_file = "/etc/hanode/pdu.secrets"
  level        = 2
  action       = "reboot"
  timeout      = "20s"
  test_every   = "1h"
}

service "shared" {
  nodes = ["a", "b"]
  fence = "required"

  disk "data" {
    device  = "/dev/disk/by-label/shared"
    path    = "/srv/shared"
    type    = "xfs"
    options = ["noatime"]
    timeout = "30s"
  }
}

verify "san" {
  exec     = ["/usr/local/bin/check-paths"]
  timeout  = "5s"
  severity = "warn"
  remedy   = "check the cables"
  user     = "nobody"
  group    = "nogroup"
}

service "spool" {
  nodes = ["a", "b"]

  volume "spool" {
    path   = "/srv/spool"
    mode   = "sync-on-fsync"
    layout = "image"
    size   = "10GiB"
  }
}

service "ledger-read" {
  nodes = ["a", "b"]

  readers {
    database = "ledger"
    max_lag  = "30s"
  }
}

service "index" {
  nodes = ["a", "b"]

  replication {
    engine         = "script"
    script         = "/usr/local/lib/index/replication"
    data_directory = "/srv/index/data"
    password_file  = "/etc/index.password"
  }

  process "index" {
    start   = ["/usr/local/bin/index"]
    user    = "postgres"
    standby = "hot"
  }
}

service "ledger" {
  nodes = ["a", "b"]

  replication {
    engine           = "postgres"
    data_directory   = "/srv/ledger/data"
    password_file    = "/etc/ledger.password"
    mode             = "async"
    max_lag          = "10s"
    port             = 5433
    max_retained_wal = "1GiB"
  }

  process "postgres" {
    start       = ["/usr/lib/postgresql/15/bin/postgres", "-D", "/srv/ledger/data"]
    user        = "postgres"
    standby     = "hot"
    stop_signal = "INT"
  }
}
