# virtual_server_group, lvs.conf:1
service "lvs" {
  nodes = ["a", "b"]
  run   = "everywhere"

  # lvs.conf:1
  process "keepalived" {
    start = ["/usr/sbin/keepalived", "--dont-fork", "--check", "--log-console", "--use-file", "/etc/keepalived/keepalived.conf"]
    ready = "started"
  }
}
