# nginx with a hot standby. It runs on both nodes, so a failover only moves the virtual IP.
#
# [each node] Install the package and disable its systemd unit:
#     apt install -y nginx
#     systemctl disable --now nginx
# [each node] Give the check its own address, so that a missing page or a failed backend does not restart nginx:
#     echo 'server { listen 127.0.0.2:80; access_log off; return 204; }' > /etc/nginx/conf.d/hanode.conf
#
# The content is not replicated, so keep it identical on all nodes. To reload the configuration, run on each node: nginx -s reload

service "nginx" {
  nodes = ["a", "b"]

  vip "10.0.0.52/24" {}

  process "nginx" {
    start        = ["/usr/sbin/nginx", "-g", "daemon off;"]
    stop_signal  = "QUIT"
    stop_timeout = "1s" # nginx accepts no connections while it waits for open ones to finish
    standby      = "hot"
  }

  check "page" {
    http = "http://127.0.0.2/"
    from = ["active", "standby"]
  }

  on_failure {
    backoff = "100ms" # restart after a crash as promptly as systemd does
  }
}
