# nginx, on both nodes all the time: the address moves, and nobody waits for a program to start.
#
# On each node:
#     apt install -y nginx
#     systemctl disable --now nginx
#
# What it serves lies on each node, and the same. After a change of its files: nginx -s reload, on each.

service "nginx" {
  nodes = ["a", "b"]

  vip "10.0.0.52/24" {}

  process "nginx" {
    start       = ["/usr/sbin/nginx", "-g", "daemon off;"]
    stop_signal = "QUIT"
    standby     = "hot"
  }

  check "page" {
    http = "http://127.0.0.1/"
    from = ["active", "standby"]
  }
}
