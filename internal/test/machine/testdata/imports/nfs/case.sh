# Two NFS servers that share a node.
arguments=config.crm
fill() { for n in 1 2; do mkdir -p /dev/drbd$n/private; echo initial | tee /dev/drbd$n/0 > /dev/drbd$n/private/0; done; }
show() { timeout 5 nfs-cat "nfs://10.77.0.5$1/srv/share$1/$2?version=4"; }
put() { echo $1 > number; for n in 1 2; do [ "$(show $n $1)" = $1 ] || timeout 5 nfs-cp number "nfs://10.77.0.5$n/srv/share$n/$1?version=4"; done; }
get() {
  for n in 1 2; do [ "$(show $n 0)" = initial ]; [ "$(show $n $1)" = $1 ]; done
  if show 1 private/0; then exit 1; fi
}
