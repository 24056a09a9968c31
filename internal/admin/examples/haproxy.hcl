# HAProxy, on both nodes all the time: the address moves, and nobody waits for a program to start.
#
# On each node, with servers of yours behind it:
#     apt install -y haproxy
#     systemctl disable --now haproxy
#     printf 'frontend web\n\tbind :80\n\tmonitor-uri /alive\n\tdefault_backend pool\nbackend pool\n\tserver one 10.0.0.13:8000\n' >> /etc/haproxy/haproxy.cfg
#
# After a change of its configuration: pkill -USR2 -o haproxy, on each node.

service "haproxy" {
  nodes      = ["a", "b"]
  same_files = ["/etc/haproxy/haproxy.cfg"]

  vip "10.0.0.55/24" {}

  process "haproxy" {
    start        = ["/usr/sbin/haproxy", "-W", "-db", "-f", "/etc/haproxy/haproxy.cfg"]
    stop_signal  = "USR1" # ends when its last connection does
    stop_timeout = "10s"
    standby      = "hot"
  }

  check "alive" {
    http = "http://127.0.0.1/alive"
    from = ["active", "standby"]
  }
}
