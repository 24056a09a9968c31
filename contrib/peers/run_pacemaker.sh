#!/bin/bash
# Usage: run_pacemaker.sh MODE RUNS FAULT...
# Modes, both with a quorum device and without fencing:
#   default   the default timeouts of Corosync and the quorum device, and a monitor every 10 s
#   fast      udpu with a 300 ms token, a quorum device timeout of 1 s, and a monitor every second
# Faults: a_node (node dead), b_all (daemons killed), c_all (daemons stopped), d1_part (nodes partitioned), d2_part (active node isolated),
#   e_app (application killed), f_standby (switchover), g_freeze (host frozen), h_cpu (CPU overload)
. "$(dirname "$0")/lab.sh"
for program in corosync corosync-qdevice corosync-qnetd pacemakerd crm_attribute; do need $program; done
AGENTS=/usr/lib/ocf/resource.d/lab
trap 'lab_down; rm -f $AGENTS/echo; rmdir $AGENTS' EXIT
install -D -m 755 "$SCRIPTS/ocf-echo" $AGENTS/echo
DAEMONS="corosync corosync-qdevic pacemakerd pacemaker-based pacemaker-contr pacemaker-attrd pacemaker-execd pacemaker-fence pacemaker-sched"
PRIVATE_DIRS="/etc/corosync /var/lib/corosync /var/lib/pacemaker" AFTER=6
case $1 in
  default) TRANSPORT=knet TOKEN= DEVICE= MONITOR=10s WINDOW=30 QNETD_FLAGS= QDEVICE_FLAGS= ;;
  fast) TRANSPORT=udpu TOKEN="token: 300" DEVICE=$'timeout: 1000\n    sync_timeout: 2000' MONITOR=1s WINDOW=10
    QNETD_FLAGS="-S heartbeat_interval_min=200" QDEVICE_FLAGS="-S net_heartbeat_interval_min=200" ;;
  *) die "unknown mode: $1" ;;
esac

corosync_conf() {
  cat <<X
totem {
  version: 2
  cluster_name: lab
  transport: $TRANSPORT
  crypto_cipher: none
  crypto_hash: none
  $TOKEN
}
system {
  move_to_root_cgroup: no
}
logging {
  to_stderr: yes
  to_logfile: no
  to_syslog: no
  timestamp: hires
}
nodelist {
  node {
    name: n1
    nodeid: 1
    ring0_addr: $(address n1)
  }
  node {
    name: n2
    nodeid: 2
    ring0_addr: $(address n2)
  }
}
quorum {
  provider: corosync_votequorum
  device {
    model: net
    votes: 1
    $DEVICE
    net {
      host: $(address w)
      algorithm: ffsplit
      tls: off
    }
  }
}
X
}

cib() {
  cat <<X
<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="5" num_updates="0" admin_epoch="1">
 <configuration>
  <crm_config><cluster_property_set id="cib-bootstrap-options">
   <nvpair id="o1" name="stonith-enabled" value="false"/>
   <nvpair id="o2" name="no-quorum-policy" value="stop"/>
   <nvpair id="o3" name="dc-deadtime" value="2s"/>
   <nvpair id="o4" name="have-watchdog" value="false"/>
  </cluster_property_set></crm_config>
  <nodes/>
  <resources><group id="g">
   <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
    <instance_attributes id="vip-attributes">
     <nvpair id="vip-ip" name="ip" value="$VIP"/>
     <nvpair id="vip-mask" name="cidr_netmask" value="24"/>
     <nvpair id="vip-nic" name="nic" value="eth0"/>
    </instance_attributes>
    <operations>
     <op id="vip-monitor" name="monitor" interval="$MONITOR" timeout="20s"/>
     <op id="vip-start" name="start" interval="0" timeout="20s"/>
     <op id="vip-stop" name="stop" interval="0" timeout="20s"/>
    </operations>
   </primitive>
   <primitive id="app" class="ocf" provider="lab" type="echo">
    <operations><op id="app-monitor" name="monitor" interval="$MONITOR" timeout="5s"/></operations>
   </primitive>
  </group></resources>
  <constraints><rsc_location id="prefer-n1" rsc="g" node="n1" score="50"/></constraints>
 </configuration>
 <status/>
</cib>
X
}

setup() {
  local h i root
  for h in n1 n2; do
    root=$ST/$h
    mkdir -p "$root"/var/lib/pacemaker/{cib,cores,pengine,blackbox} "$root"/run/{crm,resource-agents,corosync-qdevice} "$root"/var/log/{pacemaker,corosync}
    corosync_conf > "$root/etc/corosync/corosync.conf"
    cib > "$root/var/lib/pacemaker/cib/cib.xml"
    chmod 600 "$root/var/lib/pacemaker/cib/cib.xml"
    chmod 750 "$root/run/crm"
    chown -R hacluster:haclient "$root/var/lib/pacemaker" "$root/run/crm" "$root/var/log/pacemaker"
  done
  mkdir -p "$ST/w/run/corosync-qnetd"
  spawn w qnetd corosync-qnetd -f -s off -c off $QNETD_FLAGS
  for h in n1 n2; do spawn $h corosync corosync -f; done
  sleep 1
  for h in n1 n2; do
    spawn $h qdevice corosync-qdevice -f $QDEVICE_FLAGS
    spawn $h pacemakerd pacemakerd
  done
  for i in $(seq 200); do has_vip n1 && [ -n "$(pids n1 echo-server)" ] && break; sleep 0.2; done
  sleep 4
}

planned_move() { on n1 crm_attribute -N n1 -n standby -v on > /dev/null; }

bench pacemaker "$@"
