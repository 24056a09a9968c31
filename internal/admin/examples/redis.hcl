# Redis: every write that it has acknowledged is on both nodes.
#
# On each node, with a password of yours:
#     apt install -y redis-server
#     systemctl disable --now redis-server
#     sed -i 's/^bind .*/bind * -::*/' /etc/redis/redis.conf
#     printf 'requirepass secret\nappendonly yes\nappendfsync always\n' >> /etc/redis/redis.conf
# On the others, which get the files of the first node:
#     rm -rf /var/lib/redis
# On the first node:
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
    start_timeout = "10m" # it reads all its data first
  }

  check "answers" { # with the password of its configuration
    exec    = ["/bin/sh", "-c", "REDISCLI_AUTH=$(sed -n 's/^requirepass //p' /etc/redis/redis.conf) exec redis-cli -e ping"]
    every   = "2s"
    timeout = "5s"
  }
}
