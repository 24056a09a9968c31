#!/bin/bash
# Makes the stores of a released version for released_test.go: released.sh HANODE NEW-FILE.tar.gz, as root.
# In namespaces of its own it makes a cluster of one node with a volume, and kills everything in the middle of writing.
set -u
H=$(realpath "$1"); T=$(realpath "$2")
if [ -z "${INSIDE:-}" ]; then
  INSIDE=1 exec unshare --net --mount --pid --fork --mount-proc --kill-child --propagation private "$0" "$H" "$T"
fi
O=$(mktemp -d); trap 'rm -rf "$O"' EXIT
ip link set lo up
mount -t tmpfs tmpfs /mnt; mkdir -p /mnt/disk /mnt/state
truncate -s 128M $O/disk.img; mkfs.ext4 -q -F -m0 -b 4096 -N 512 -O ^has_journal,^resize_inode $O/disk.img
mount -o loop $O/disk.img /mnt/disk
export HANODE_SOCKET=/mnt/hanode.sock
$H init --name keeper --cluster shop --advertise 127.0.9.6 --data /mnt/state/hanode --site paris
$H run --data /mnt/state/hanode >/mnt/log 2>&1 &
D=$!
for i in $(seq 100); do $H status >/dev/null 2>&1 && break; sleep 0.1; done
cat > /mnt/s.hcl <<'S'
cluster {
  profile       = "normal"
  max_failovers = 7
}

service "db" {
  nodes = ["keeper"]

  volume "data" {
    path         = "/mnt/disk/db"
    journal_size = "16MiB"
  }

  process "idle" {
    start = ["/bin/sleep", "100000"]
    ready = "started"
  }

  on_failure {
    restarts = 2
  }
}
S
$H apply /mnt/s.hcl --yes --reason "the first day"; $H wait db --for active --timeout 30s
V=/mnt/disk/db
until mountpoint -q $V && mkdir -m 750 $V/rows 2>/dev/null; do sleep 0.1; done; chown 33:33 $V/rows
for i in $(seq 20); do echo "row $i" > $V/rows/$i; done
ln $V/rows/1 $V/rows/one; ln -s rows/2 $V/two; python3 -c 'import os, sys; os.setxattr(sys.argv[1], "user.note", b"kept")' $V/rows/3; truncate -s 1M $V/hole; mkfifo $V/pipe
chmod 640 $V/rows/4; chown 33:0 $V/rows/4; touch -d 2001-02-03T04:05:06Z $V/rows/5; sync $V/rows/5
$H operator create alice --role operate -o $O/alice.pass --yes
$H token create --role witness >/dev/null
$H service restart db --yes
$H backup -o $O/shop.hanode-backup
sleep 11 # a checkpoint of the index
for i in $(seq 21 40); do echo "row $i" > $V/rows/$i; done
mv $V/rows/20 $V/rows/twenty; rm $V/rows/19; echo more >> $V/rows/18; sync $V/rows/18
P=$(pgrep -P $D; pgrep -f "volume-server db") # there are no other processes here
kill -9 $D $P; sleep 0.5
umount -l $V; sleep 0.3
for i in $(seq 20); do umount /mnt/disk && break; sleep 0.3; done
rm -f /mnt/state/hanode/*.sock
cp -a /mnt/state/hanode "$O/state"
cd "$O" && tar -c state alice.pass shop.hanode-backup disk.img | gzip -9 > "$T"
