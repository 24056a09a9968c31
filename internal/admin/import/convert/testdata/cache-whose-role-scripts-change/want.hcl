# keepalived takes over at most 4s after the last advertisement.
cluster {
  profile = "normal"
  lease   = "4s"
}

# vrrp_instance CACHE, one.conf:5
service "cache" {
  nodes    = ["one", "two"]
  failback = "automatic"

  # one.conf:14
  vip "192.0.2.77/32" {
    interface = "eth0"
  }

  # one.conf:1
  check "cache-answers" {
    exec     = ["/etc/keepalived/cache.sh"]
    user     = "root"
    every    = "1s"
    timeout  = "1s"
    failures = 1
    from     = ["active", "standby"]
  }

  # one.conf:16
  hook "notify-master" {
    at      = "after-announce"
    exec    = ["/bin/sh", "-c", "case \"$HANODE_NODE\" in one) exec /etc/keepalived/role.sh master 192.0.2.72 6379;; two) exec /etc/keepalived/role.sh master 192.0.2.71 6379;; esac"]
    user    = "root"
    timeout = "1m"
  }

  # one.conf:17
  hook "notify-backup" {
    at      = "after-stop"
    exec    = ["/bin/sh", "-c", "case \"$HANODE_NODE\" in one) exec /etc/keepalived/role.sh replica 192.0.2.72 6379;; two) exec /etc/keepalived/role.sh replica 192.0.2.71 6379;; esac"]
    user    = "root"
    timeout = "1m"
  }
}
