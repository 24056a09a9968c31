package machine

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// pacemaker runs the same units, with a qdevice on the third machine. It is tuned for speed: a
// token of 1 s, and a look at each unit every second, as hanode's checks do by default. It has
// less to do than hanode, because it neither fences nor replicates data.
type pacemaker struct{ ms []*Machine }

const corosyncConf = `totem {
  version: 2
  cluster_name: six
  transport: knet
  token: 1000
  crypto_cipher: none
  crypto_hash: none
}
nodelist {
  node {
    name: a
    nodeid: 1
    ring0_addr: 10.77.0.1
  }
  node {
    name: b
    nodeid: 2
    ring0_addr: 10.77.0.2
  }
}
quorum {
  provider: corosync_votequorum
  device {
    model: net
    votes: 1
    timeout: 1500
    sync_timeout: 3000
    net {
      host: 10.77.0.3
      algorithm: ffsplit
      tls: off
    }
  }
}
system {
  sched_rr: no
  priority: max
  move_to_root_cgroup: no
}
logging {
  to_syslog: yes
}
`

func (x *pacemaker) protect(t *testing.T, ps []*program) {
	t.Helper()
	a, b, w := x.ms[0], x.ms[1], x.ms[2]
	w.Sh(`echo 'COROSYNC_QNETD_OPTIONS="-s off"' >>/etc/default/corosync-qnetd; systemctl start corosync-qnetd`)
	for _, m := range []*Machine{a, b} {
		m.Write("/etc/corosync/corosync.conf", corosyncConf, 0o644)
		// These daemons would take the highest real-time priority of the host.
		for _, unit := range []string{"corosync", "corosync-qdevice", "pacemaker"} {
			m.Write("/etc/systemd/system/"+unit+".service.d/host.conf", "[Service]\nRestrictRealtime=yes\n", 0o644)
		}
		m.Sh("systemctl daemon-reload; systemctl enable --now corosync corosync-qdevice pacemaker 2>&1")
	}
	a.Await(time.Minute, "crm_mon -1 | grep -q 'Online: .* a b '")
	var conf strings.Builder
	// On a busy host it starts one unit at a time: compare on a quiet one.
	conf.WriteString("property stonith-enabled=false no-quorum-policy=stop\nrsc_defaults resource-stickiness=100\n")
	for _, p := range ps {
		fmt.Fprintf(&conf, `primitive %[1]s-ip IPaddr2 params ip=%[2]s cidr_netmask=24 op monitor interval=10s timeout=20s
primitive %[1]s-unit systemd:%[3]s op start interval=0 timeout=100s op stop interval=0 timeout=100s op monitor interval=1s timeout=100s
group %[1]s %[1]s-ip %[1]s-unit
location %[1]s-first %[1]s 50: a
`, p.name, p.addr, strings.TrimSuffix(p.unit, ".service"))
	}
	a.Write("/root/six.crm", conf.String(), 0o644)
	t.Log(a.Sh("crm configure load update /root/six.crm 2>&1"))
	for _, p := range ps {
		x.await(t, p)
	}
}

func (x *pacemaker) await(t *testing.T, p *program) {
	t.Helper()
	x.ms[0].Await(90*time.Second, "crm_mon -1 | grep -q 'Online: .* a b ' && crm_resource --wait --timeout 90 && crm_resource --locate --resource "+p.name+"-unit 2>&1 | grep 'is running on' || { crm_mon -1; exit 1; }")
}

func (x *pacemaker) move(t *testing.T, p *program, _, to *Machine) {
	t.Helper()
	x.ms[0].Sh("crm_resource --move --resource " + p.name + " --node " + to.Name + " 2>&1")
	to.Await(outageLimit, "systemctl is-active "+p.unit) // or the move is taken back before it began
	x.ms[0].Sh("crm_resource --wait --timeout 90; crm_resource --clear --resource " + p.name)
}
