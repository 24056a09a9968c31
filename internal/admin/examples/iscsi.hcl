# An iSCSI target with tgt. Each LUN is a file on a replicated volume.
#
# [each node] Install tgt and the initiator for the check, and disable the systemd unit:
#     apt install -y tgt libiscsi-bin
#     systemctl disable --now tgt
# [first node] Create a LUN and move it into a volume:
#     mkdir -p -m 700 /srv/iscsi && truncate -s 1G /srv/iscsi/lun1.img
#     hanode volume adopt iscsi/luns --from /srv/iscsi
#
# Before the first login, set the names of the target and of your initiators. Give each LUN its own scsi_id (openssl rand -hex 12)
# and scsi_sn, and never change them. SCSI reservations do not survive a failover. See docs/guides/file-servers.md.

service "iscsi" {
  nodes = ["a", "b"]

  vip "10.0.0.68/24" {}

  volume "luns" {
    path = "/srv/iscsi"
  }

  process "tgtd" {
    start = [
      "/bin/sh", "-efc",
      # With its own control port (-C), tgtadm cannot reach a tgtd that hanode does not fence.
      "tgtd -C 68 --foreground --iscsi portal=127.0.0.1:0 & until tgtadm -C 68 --mode system --op show >/dev/null 2>&1; do kill -0 $!; sleep 0.02; done; for step; do tgtadm -C 68 $step; done; wait $!",
      "tgtd",

      # Each line is one call of tgtadm. If one fails, the start fails.
      "--mode target --op new --tid 1 --targetname iqn.2026-01.org.example:storage",
      "--mode target --op bind --tid 1 --initiator-name iqn.2026-01.org.example:client",
      "--mode target --op bind --tid 1 --initiator-address 127.0.0.1", # for the check

      # The mode page disables the write cache, so tgtd calls fdatasync before it acknowledges a write.
      "--mode logicalunit --op new --tid 1 --lun 1 --backing-store /srv/iscsi/lun1.img",
      "--mode logicalunit --op update --tid 1 --lun 1 --params scsi_id=5f1c9a7e03b2d8466e0a91c4,scsi_sn=5f1c9a7e",
      "--mode logicalunit --op update --tid 1 --lun 1 --params mode_page=8:0:18:0x10:0:0xff:0xff:0:0:0xff:0xff:0xff:0xff:0x80:0x14:0:0:0:0:0:0",

      # Keep this line last. Initiators retry while the port is closed, but can give up if a target or LUN is missing.
      "--mode portal --op new --param portal=0.0.0.0:3260",
    ]
    stop_signal = "KILL" # tgtd ignores TERM, and has no data to flush
  }

  check "lun" {
    exec    = ["/usr/bin/iscsi-readcapacity16", "iscsi://127.0.0.1/iqn.2026-01.org.example:storage/1"]
    timeout = "5s"
  }

  rewind {}

  drill {}
}
