package machine

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/test/nstest"
)

const setUps = "../../admin/import/convert/testdata"

// ownersPrograms puts on a node what the set-ups expect there. nginx answers with the node's name.
// The scripts of the owners, and the programs that their checks call, only note the call.
// keepalived's balancer is not run: it needs IPVS in the host's kernel.
const ownersPrograms = `hostname >/var/www/html/index.html
echo 'server { listen 443; }' >/etc/nginx/conf.d/port.conf; systemctl reload nginx
for p in /usr/sbin/asterisk /usr/bin/python3 /usr/bin/curl /usr/local/bin/take-address /srv/open/check.sh /check_alive.sh \
  /opt/card/attach.sh /opt/card/detach.sh /etc/keepalived/cache.sh /etc/keepalived/role.sh /etc/keepalived/tell.py \
  /etc/keepalived/nat.sh /usr/sbin/sendmail /usr/sbin/keepalived /usr/local/bin/push-files; do
  mkdir -p "$(dirname $p)"; printf '#!/bin/sh\necho "$0 $*" >>/run/called\n' >$p; chmod 755 $p
done
echo 'exec sleep infinity' >>/usr/sbin/keepalived
cp /bin/sleep /usr/sbin/haproxy
printf '[Service]\nExecStart=/usr/sbin/haproxy infinity\n' >/etc/systemd/system/haproxy.service
printf '[Service]\nExecStart=/usr/local/bin/push-files\n' >/etc/systemd/system/push-files.service
systemctl start haproxy`

// calledOnB are the calls that node b must have seen after it had a service and gave it away.
var calledOnB = map[string][]string{
	"address-moved-by-a-cloud-script": {"take-address 203.0.113.100", "asterisk -rx core show uptime"},
	"broken-pair":                     {"/srv/open/check.sh"},
	"cache-whose-role-scripts-change": {"role.sh master 192.0.2.71 6379", "role.sh replica 192.0.2.71 6379"},
	"database-with-python-scripts":    {"tell.py INSTANCE DB MASTER 100", "tell.py INSTANCE DB BACKUP 100", "ask_db.py --socket"},
	"files-copied-by-scripts":         {"push-files"},
	"gateway-with-routes":             {"nat.sh on"},
	"network-card-moved-by-scripts":   {"attach.sh", "detach.sh"},
	"secrets-that-return-at-once":     {"curl -sf"},
	"telephony-behind-ipvs":           {"keepalived --dont-fork --check"},
	"web-behind-ipvs":                 {"keepalived --dont-fork --check"},
	"written-by-a-tool":               {"/check_alive.sh"},
}

// Each set-up is imported on a node and applied as it was printed. Every address must answer from
// the preferred node, from the next one when that is cut off, and again after a switchover.
func TestEverySetUpOfKeepalivedServes(t *testing.T) {
	all := Start(t, "a", "b", "c", "w")
	for _, m := range all[:3] {
		m.Sh(ownersPrograms)
		for i, card := range []string{"eth1", "ens18", "bond0.210"} {
			nstest.Plug(t, m.sw, fmt.Sprintf("%s-%d", m.port, i), m.host, card, nstest.HostMAC(100+10*i+m.number))
		}
		m.host.Sysctl("ipv4/conf/all/arp_ignore", "1") // all cards are on one switch
	}
	Join(t, all)
	if err := os.CopyFS(fmt.Sprintf("/proc/%d/root/root/setups", all[0].init), os.DirFS(setUps)); err != nil {
		t.Fatal(err)
	}
	specs, _ := filepath.Glob(setUps + "/*/want.hcl")
	if len(specs) < 20 {
		t.Fatalf("only %d set-ups", len(specs))
	}
	for _, file := range specs {
		name := filepath.Base(filepath.Dir(file))
		t.Run(name, func(t *testing.T) {
			ReportTo(t, all)
			setUpServes(t, all, name)
		})
	}
}

func setUpServes(t *testing.T, all []*Machine, name string) {
	a, b, c, client := all[0], all[1], all[2], all[3]
	nodes := cmp.Or(map[string]string{"proxy-on-three-nodes": "a,b,c", "one-file-for-both": "a=east,b=west"}[name], "a,b")
	// Exit status 1 says that a line was not carried.
	a.Sh("cd /root/setups/" + name + "; hanode import keepalived --nodes " + nodes + " *.conf >/root/it.hcl || [ $? = 1 ]; hanode spec check /root/it.hcl")
	s, wrong := spec.Parse(name, []byte(a.Sh("cat /root/it.hcl")))
	if len(wrong) > 0 || len(s.Services) == 0 {
		t.Fatalf("no services: %v", wrong)
	}
	joinNetworks(t, all, s)
	b.Sh(": >/run/called")
	a.Sh("hanode apply /root/it.hcl")
	defer func() {
		line := "hanode apply /root/none.hcl --yes"
		for _, sv := range s.Services {
			line += " --remove " + sv.Name
		}
		c.Await(time.Minute, "echo '# no service' >/root/none.hcl; "+line)
	}()
	if name == "files-copied-by-scripts" { // its hook starts a unit, which hanode cannot fence
		a.Await(time.Minute, "hanode alarm list | grep fence-unverified")
		a.Sh(`sed -i '/"start", "push-files"/a allow_unfenced = true' /root/it.hcl; hanode apply /root/it.hcl`)
	}
	moving := slices.DeleteFunc(slices.Clone(s.Services), func(sv cluster.ServiceSpec) bool { return sv.Run == "everywhere" })
	servedBy := func(sv cluster.ServiceSpec, node string) {
		t.Helper()
		c.Await(time.Minute, "hanode wait "+sv.Name+" --for active --timeout 30s | grep -q 'is active on "+node+"' || { hanode status; exit 1; }")
		for _, vip := range sv.VIPs {
			client.Await(time.Minute, `timeout 1 bash -c 'exec 3<>/dev/tcp/`+vip.Prefix.Addr().String()+`/80; echo GET / >&3; cat <&3' | grep -x `+node)
		}
	}
	protected := func(sv cluster.ServiceSpec) {
		if len(sv.Requires) == 0 { // a service that follows another one has no standby of its own
			c.Sh("hanode wait " + sv.Name + " --for protected --timeout 90s")
		}
	}
	for _, sv := range moving {
		protected(sv)
		servedBy(sv, sv.Nodes[0])
	}
	a.Cut()
	defer a.Join()
	for _, sv := range moving {
		servedBy(sv, "b")
	}
	a.Join()
	for _, sv := range moving {
		protected(sv)
		if len(sv.Requires) == 0 { // the others follow it
			c.Await(time.Minute, "hanode switchover "+sv.Name+" --to a --yes")
		}
		servedBy(sv, "a")
	}
	for _, call := range calledOnB[name] {
		b.Await(time.Minute, "grep -F '"+call+"' /run/called || { sort -u /run/called; exit 1; }")
	}
	if name == "more-addresses-than-a-service-takes" { // clients keep the MAC address of VRRP router 61
		client.Sh("ip neighbour show 198.51.100.100 | grep 00:00:5e:00:01:3d")
	}
	if name == "proxy-on-three-nodes" { // under keepalived this check could never move the address
		protected(moving[0])
		a.Sh("systemctl stop haproxy")
		servedBy(moving[0], "b")
	}
}

// joinNetworks gives each machine an address in every network of the spec, until the test ends.
// The last machine is the client, and has one card.
func joinNetworks(t *testing.T, all []*Machine, s *cluster.Spec) {
	cards, taken := map[netip.Prefix]string{}, map[netip.Addr]bool{}
	for _, sv := range s.Services {
		for _, vip := range sv.VIPs {
			p := vip.Prefix
			if p.IsSingleIP() {
				p = netip.PrefixFrom(p.Addr(), p.Bits()-8)
			}
			cards[p.Masked()], taken[p.Addr()] = cmp.Or(vip.Interface, "eth0"), true
		}
	}
	for network, card := range cards {
		addr := network.Addr()
		for i, m := range all {
			for addr = addr.Next(); taken[addr]; {
				addr = addr.Next()
			}
			if i == len(all)-1 {
				card = "eth0"
			}
			own := fmt.Sprintf("%v/%d dev %s", addr, network.Bits(), card)
			m.Sh("ip address add " + own)
			t.Cleanup(func() { m.Sh("ip address delete " + own + "; ip neighbour flush to " + network.String()) })
		}
	}
}
