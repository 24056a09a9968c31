# Samba: a share whose files, accounts and locks are on both nodes.
#
# On each node, with users of yours, who have the same number on each:
#     apt install -y samba
#     systemctl disable --now smbd nmbd
#     useradd --uid 2001 alice
#     printf '[files]\n\tpath = /srv/files\n\tread only = no\n[global]\n\tnetbios name = files\n' >> /etc/samba/smb.conf
# On the others, which get the accounts of the first node:
#     rm -r /var/lib/samba
# On the first node:
#     printf 'secret\nsecret\n' | smbpasswd -s -a alice
#     install -d -o alice /srv/files
#     hanode volume adopt samba/files --from /srv/files
#     hanode volume adopt samba/accounts --from /var/lib/samba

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
