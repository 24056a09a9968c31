# HAProxy with a hot standby. It runs on both nodes, so a failover only moves the virtual IP.
#
# [each node] Install HAProxy. Replace the backend server with yours:
#     apt install -y haproxy
#     systemctl disable --now haproxy
#     printf 'frontend web\n\tbind :80\n\tmonitor-uri /alive\n\tdefault_backend pool\nbackend pool\n\tserver one 10.0.0.13:8000\n' >> /etc/haproxy/haproxy.cfg
#
# To reload the configuration, run on each node: pkill -USR2 -o haproxy

service "haproxy" {
  nodes      = ["a", "b"]
  same_files = ["/etc/haproxy/haproxy.cfg"]

  vip "10.0.0.55/24" {}

  process "haproxy" {
    start        = ["/usr/sbin/haproxy", "-W", "-db", "-f", "/etc/haproxy/haproxy.cfg"]
    stop_signal  = "USR1" # exits after its last connection closes
    stop_timeout = "10s"
    standby      = "hot"
  }

  check "alive" {
    http = "http://127.0.0.1/alive"
    from = ["active", "standby"]
  }
}
