# Asterisk with replicated registrations and voicemail. It is packaged in Debian 11 and unstable, but not in Debian 12.
#
# [each node] Install Asterisk, and keep /etc/asterisk identical on all nodes:
#     apt install -y asterisk
#     systemctl disable --now asterisk
#     sed -i '/^\[options\]/a lockmode = flock' /etc/asterisk/asterisk.conf
# [other nodes] Remove the local data, which will be replicated from the first node:
#     rm -r /var/lib/asterisk /var/spool/asterisk
# [first node] Move the existing data into volumes:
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
