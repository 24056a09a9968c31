# Two targets with CHAP that share a node.
arguments=config.crm
fill() { for n in 1 2; do qemu-img create -q /dev/drbd$n 8M; qemu-io -f raw -c 'write -P 9 0 4k' /dev/drbd$n; done; }
io() { timeout 5 qemu-io -f raw -c "$2" "iscsi://${login-client%secret-password@}10.77.0.5$1/iqn.2020-01.org.example:t$1/1"; }
put() { for n in 1 2; do io $n "write -P $1 $1M 4k"; done; }
get() {
  for n in 1 2; do io $n "read -P 9 0 4k"; io $n "read -P $1 $1M 4k"; done
  if (login=; io 1 "read 0 4k"); then exit 1; fi
}
