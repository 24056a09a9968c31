# Two NFS servers that share a node. The second exports a bind mount, also through the file exports.
arguments="config.crm exports"
fill() { for d in /dev/drbd1 /dev/drbd2/files; do mkdir -p $d/private; echo initial | tee $d/0 > $d/private/0; done; }
show() { timeout 5 nfs-cat "nfs://10.77.0.5$1/srv/share$1/$2?version=4"; }
put() { echo $1 > number; for n in 1 2; do [ "$(show $n $1)" = $1 ] || timeout 5 nfs-cp number "nfs://10.77.0.5$n/srv/share$n/$1?version=4"; done; }
get() {
  for n in 1 2; do [ "$(show $n 0)" = initial ]; [ "$(show $n $1)" = $1 ]; done
  if show 1 private/0; then exit 1; fi
}
