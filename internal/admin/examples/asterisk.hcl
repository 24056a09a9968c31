# Asterisk, with its registrations and voice mail on both nodes. Debian 12 has no package of it; 11 and unstable have.
#
# On each node, with the same files in /etc/asterisk:
#     apt install -y asterisk
#     systemctl disable --now asterisk
#     sed -i '/^\[options\]/a lockmode = flock' /etc/asterisk/asterisk.conf
# On the others, which get the files of the first node:
#     rm -r /var/lib/asterisk /var/spool/asterisk
# On the first node:
#     hanode volume adopt asterisk/state --from /var/lib/asterisk
#     hanode volume adopt asterisk/spool --from /var/spool/asterisk
#
# With the default lockmode, a lock file left by a failed node would keep a mailbox locked after the failover.

service "asterisk" {
  nodes = ["a", "b"]

  vip "10.0.0.59/24" {}

  volume "state" {
    path = "/var/lib/asterisk"
  }

  volume "spool" {
    path = "/var/spool/asterisk"
  }

  hook "run" {
    at   = "before-start"
    exec = ["/usr/bin/install", "-d", "-o", "asterisk", "-g", "asterisk", "/run/asterisk"]
  }

  process "asterisk" {
    start = ["/usr/sbin/asterisk", "-f", "-p", "-U", "asterisk"]
    dir   = "/var/lib/asterisk"
  }

  check "answers" {
    exec    = ["/usr/sbin/asterisk", "-rx", "core show uptime"]
    every   = "2s"
    timeout = "5s"
  }
}
