# BIND with replicated zones, including dynamic updates.
#
# [each node] Install BIND. Replace example.org with your domain:
#     apt install -y bind9
#     systemctl disable --now named
#     echo 'zone "example.org" { type primary; file "/var/lib/bind/example.org"; };' >> /etc/bind/named.conf.local
# [first node] Create the zone and move it into a volume:
#     printf '$TTL 300\n@ SOA ns admin 1 3600 600 86400 300\n@ NS ns\nns A 10.0.0.58\n' > /var/lib/bind/example.org
#     hanode volume adopt dns/zones --from /var/lib/bind

service "dns" {
  nodes      = ["a", "b"]
  same_files = ["/etc/bind/named.conf.local"]

  vip "10.0.0.58/24" {}

  volume "zones" {
    path = "/var/lib/bind"
  }

  process "named" {
    start = ["/usr/sbin/named", "-f", "-u", "bind"]
  }

  check "zone" {
    dns = "example.org@127.0.0.1"
  }
}
