#!/bin/bash
# Usage: run_keepalived.sh MODE RUNS FAULT...
# Modes: default (VRRPv2, 1 s), fast100, fast50, fast10 (VRRPv3, with that interval in ms)
# Faults: a_node (node dead), b_kill9 (daemon killed), c_stop (daemon stopped), d1_part (nodes partitioned), d2_part (active node isolated),
#   e_app (application killed), f_prio (switchover), g_freeze (host frozen), h_cpu (CPU overload)
. "$(dirname "$0")/lab.sh"
need keepalived
trap lab_down EXIT
DAEMONS=keepalived PRIVATE_DIRS= AFTER=3
case $1 in
  default) VERSION=2 INTERVAL=1 SETTLE=6 WINDOW=8 ;;
  fast100) VERSION=3 INTERVAL=0.1 SETTLE=2 WINDOW=3.5 ;;
  fast50) VERSION=3 INTERVAL=0.05 SETTLE=2 WINDOW=3.5 ;;
  fast10) VERSION=3 INTERVAL=0.01 SETTLE=2 WINDOW=3.5 ;;
  *) die "unknown mode: $1" ;;
esac

# configure HOST STATE PRIORITY FAULT
configure() {
  local script= track=
  if [ "$4" = e_app ]; then
    install -m 755 "$SCRIPTS/check-echo.sh" "$ST/$1/run/lab/check-echo.sh"
    script=$'vrrp_script app {\n script "/run/lab/check-echo.sh"\n interval 1\n timeout 1\n fall 1\n rise 1\n}'
    track=$'track_script {\n app\n}'
  fi
  cat > "$ST/$1/run/lab/keepalived.conf" <<X
global_defs {
  router_id $1
  vrrp_version $VERSION
  script_user root
  enable_script_security
  dynamic_interfaces allow_if_changes
}
$script
vrrp_instance V {
  state $2
  interface eth0
  virtual_router_id 51
  priority $3
  advert_int $INTERVAL
  virtual_ipaddress {
    $VIP/24 dev eth0
  }
  $track
}
X
}

setup() {
  local h i
  configure n1 MASTER 150 "$1"
  configure n2 BACKUP 100 "$1"
  for h in n1 n2; do
    spawn $h echo /run/lab/echo-server echo -name $h
    spawn $h keepalived keepalived -n -l -D -P -f /run/lab/keepalived.conf -p /run/keepalived.pid -r /run/vrrp.pid
  done
  for i in $(seq 150); do has_vip n1 && break; sleep 0.1; done
  sleep $SETTLE
}

planned_move() {
  sed -i 's/priority 150/priority 50/' "$ST/n1/run/lab/keepalived.conf"
  on n1 sh -c 'kill -HUP "$(cat /run/keepalived.pid)"'
}

bench keepalived "$@"
