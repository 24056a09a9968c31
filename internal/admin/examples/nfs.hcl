# NFSv4 with NFS-Ganesha. The kernel's NFS server is not a process, so hanode could not fence it.
#
# [each node] Install and configure NFS-Ganesha, and disable its systemd units:
#     apt install -y nfs-ganesha-vfs
#     systemctl disable --now nfs-ganesha nfs-ganesha-lock
#     echo '10.0.0.57 nfs' >> /etc/hosts
#     printf 'NFS_Core_Param { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }\nNFSv4 { Grace_Period = 15; Lease_Lifetime = 10; RecoveryRoot = /srv/nfs/.ganesha; }\nEXPORT { Export_Id = 1; Filesystem_Id = 1.1; Path = /srv/nfs; Pseudo = /files; Access_Type = RW; Squash = No_Root_Squash; FSAL { Name = VFS; fsid_type = Major64; } }\n' > /etc/ganesha/ganesha.conf
#
# Clients keep their mounts, open files and locks in a failover. That depends on Filesystem_Id, fsid_type and hostname, which hide the
# differences between the nodes. Clients reclaim their locks first, and may be unable to open other files until Grace_Period has passed.

service "nfs" {
  nodes      = ["a", "b"]
  hostname   = "nfs"
  same_files = ["/etc/ganesha/ganesha.conf"]

  vip "10.0.0.57/24" {}

  volume "files" {
    path = "/srv/nfs"
  }

  process "ganesha" {
    start = ["/usr/bin/ganesha.nfsd", "-F", "-L", "STDERR", "-f", "/etc/ganesha/ganesha.conf", "-p", "/run/ganesha.pid"]
  }

  check "port" {
    tcp = "127.0.0.1:2049"
  }
}
