# Redis 7 with its own asynchronous replication. A failover can lose the writes of the last 8 s (max_lag plus 3 s).
#
# [each node] Install Redis. Replace "secret" with the same password on each node:
#     apt install -y redis-server
#     systemctl disable --now redis-server
#     sed -i 's/^bind .*/bind * -::*/' /etc/redis/redis.conf
#     echo 'requirepass secret' >> /etc/redis/redis.conf
#     (umask 077; echo 'secret' > /etc/redis/replication.password)
# [other nodes] Remove the local data, which will be copied from the first node:
#     rm -rf /var/lib/redis
# [first node] Redis will load only an append-only file. If its snapshot is newer, or there is no data, create one:
#     (cd /var/lib/redis; [ ! -e dump.rdb ] || find . -path './appendonly*' -newer dump.rdb | grep -q . || { [ ! -e appendonlydir ] || mv appendonlydir old-aof.$$; cp -p dump.rdb appendonly.aof; })
#     [ -n "$(ls /var/lib/redis)" ] || install -o redis /dev/null /var/lib/redis/appendonly.aof

service "redis" {
  nodes = ["a", "b"]
  vip "10.0.0.63/24" {}
  replication {
    engine         = "redis"
    mode           = "async"
    data_directory = "/var/lib/redis"
    password_file  = "/etc/redis/replication.password"
  }
  process "redis" {
    # Redis starts as a replica of no server, and hanode then gives it its role.
    start             = ["/usr/bin/redis-server", "/etc/redis/redis.conf", "--daemonize", "no", "--appendonly", "yes", "--replicaof", "127.0.0.1", "0"]
    user              = "redis"
    standby           = "hot"
    runtime_directory = "/run/redis"
    start_timeout     = "10m"
  }
  check "answers" {
    redis         = "127.0.0.1:6379"
    password_file = "/etc/redis/replication.password"
    timeout       = "5s"
  }
}
