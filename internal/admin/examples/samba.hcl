# A Samba share with replicated files, accounts and locks.
#
# [each node] Install Samba and create your users, with the same UIDs on all nodes:
#     apt install -y samba
#     systemctl disable --now smbd nmbd
#     useradd --uid 2001 alice
#     printf '[files]\n\tpath = /srv/files\n\tread only = no\n[global]\n\tnetbios name = files\n' >> /etc/samba/smb.conf
# [other nodes] Remove the local accounts, which will be replicated from the first node:
#     rm -r /var/lib/samba
# [first node] Create the account and the share, and move them into volumes:
#     printf 'secret\nsecret\n' | smbpasswd -s -a alice
#     install -d -o alice /srv/files
#     hanode volume adopt samba/files --from /srv/files
#     hanode volume adopt samba/accounts --from /var/lib/samba
#
# After a failover, a Linux client reconnects and opens its files again. Mount with the option hard, so that it waits instead of failing.

service "samba" {
  nodes      = ["a", "b"]
  same_files = ["/etc/samba/smb.conf"]

  vip "10.0.0.56/24" {}

  volume "files" {
    path = "/srv/files"
  }

  volume "accounts" {
    path = "/var/lib/samba"
  }

  process "smbd" {
    start = ["/usr/sbin/smbd", "--foreground", "--no-process-group"]
  }

  check "answers" {
    exec    = ["/usr/bin/smbcontrol", "smbd", "ping"]
    every   = "2s"
    timeout = "5s"
  }
}
