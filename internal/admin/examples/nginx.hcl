# nginx with a hot standby. It runs on both nodes, so a failover only moves the virtual IP.
#
# [each node] Install the package and disable its systemd unit:
#     apt install -y nginx
#     systemctl disable --now nginx
#
# The content is not replicated, so keep it identical on all nodes. To reload the configuration, run on each node: nginx -s reload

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
