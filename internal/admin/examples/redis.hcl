# Redis with a replicated append-only file. With appendfsync always, acknowledged writes survive a failover.
#
# [each node] Install Redis. Replace "secret" with your password:
#     apt install -y redis-server
#     systemctl disable --now redis-server
#     sed -i 's/^bind .*/bind * -::*/' /etc/redis/redis.conf
#     printf 'requirepass secret\nappendonly yes\nappendfsync always\n' >> /etc/redis/redis.conf
# [other nodes] Remove the local data, which will be replicated from the first node:
#     rm -rf /var/lib/redis
# [first node] Redis will load only an append-only file. If its snapshot is newer, create one. Then move the data into a volume:
#     (cd /var/lib/redis; [ ! -e dump.rdb ] || find . -path './appendonly*' -newer dump.rdb | grep -q . || { [ ! -e appendonlydir ] || mv appendonlydir old-aof.$$; cp -p dump.rdb appendonly.aof; })
#     hanode volume adopt redis/data --from /var/lib/redis

service "redis" {
  nodes      = ["a", "b"]
  same_files = ["/etc/redis/redis.conf"]

  vip "10.0.0.53/24" {}

  volume "data" {
    path = "/var/lib/redis"
    mode = "sync-on-fsync"
  }

  hook "run" {
    at   = "before-start"
    exec = ["/usr/bin/install", "-d", "-o", "redis", "-g", "redis", "/run/redis"]
  }

  process "redis" {
    start         = ["/usr/bin/redis-server", "/etc/redis/redis.conf", "--daemonize", "no"]
    user          = "redis"
    start_timeout = "10m" # Redis loads all data before it is ready
  }

  check "answers" {
    redis         = "127.0.0.1:6379"
    password_file = "/etc/redis/redis.conf"
    every         = "2s"
    timeout       = "5s" # one slow command delays all replies
  }

  on_failure {
    backoff = "100ms" # restart after a crash as promptly as systemd does
  }
}
