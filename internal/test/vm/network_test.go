package vm

import (
	"errors"
	"fmt"

	"testing"
)

const vlanService = `service "vlan" {
  nodes = ["a", "b"]
  vip "10.0.100.50/24" {}
  vip "10.0.100.51/24" {
    mac = "virtual"
  }
  process "http" {
    start = ["/bin/busybox", "httpd", "-f", "-p", "8081", "-h", "/etc/vlan"]
  }
}
`

// vlanOverBond puts virtual IPs on a VLAN over an active-backup bond. The loss of one link must not move the service,
// and the loss of both must. The witness is the client, because the host's kernel may lack VLANs.
func vlanOverBond(t *testing.T, c *cluster) {
	for _, m := range c.machines {
		m.Run(t, fmt.Sprintf(`ip -batch - <<END
link add bond0 type bond mode active-backup miimon 200
link set eth1 master bond0
link set eth2 master bond0
link set bond0 up
link add link bond0 name vlan100 up type vlan id 100
address add 10.0.100.%d/24 dev vlan100
END
mkdir -p /etc/vlan; hostname > /etc/vlan/index.html`, m.number))
	}
	c.with(t, vlanService)
	c.lightLoad(t)
	answersFrom := func(m *Machine) {
		t.Helper()
		Await(t, patience, "both addresses to answer from "+m.Name, func() error {
			out, err := c.w.Try(patience, "for n in 50 51; do busybox timeout 10 busybox wget -qO- http://10.0.100.$n:8081/; done")
			if err == nil && out != m.Name+"\n"+m.Name+"\n" {
				err = fmt.Errorf("got %q", out)
			}
			return err
		})
	}
	active, standby := c.roles(t, "vlan")
	epoch := c.awaitProtected(t).service("vlan").Epoch
	answersFrom(active)
	for _, link := range []string{"eth1", "eth2"} {
		active.SetLink(t, link, false)
		answersFrom(active)
		active.SetLink(t, link, true)
	}
	if s := c.awaitProtected(t).service("vlan"); s.Epoch != epoch {
		t.Errorf("the loss of one link of the bond moved the service: %+v", s)
	}
	c.checkGate(t, standby, "10.0.100.50", c.w, "10.0.100.13")

	active.SetLink(t, "eth1", false)
	active.SetLink(t, "eth2", false)
	answersFrom(standby)
	active.SetLink(t, "eth1", true)
	active.SetLink(t, "eth2", true)
	c.recovered(t)
	answersFrom(standby)
}

// firewallReloads flushes and reloads the firewall on both nodes. The database must stay where it is, and the
// standby must remain unable to send from its address.
func firewallReloads(t *testing.T, c *cluster) {
	c.lightLoad(t)
	active, standby := c.roles(t, "db")
	epoch := c.awaitProtected(t).service("db").Epoch
	for _, command := range []string{
		"nft -f /etc/nftables.conf; nft flush ruleset",
		// ufw sets the default policy before it loads its rules. Under emulation that takes longer than the lease,
		// so a policy of deny would be a network partition.
		"ufw default allow incoming; ufw deny 23; ufw --force enable; ufw reload",
	} {
		done := make(chan error)
		for _, m := range []*Machine{active, standby} {
			go func() {
				_, err := m.Try(patience, "sed -i s/^IPV6=yes/IPV6=no/ /etc/default/ufw; "+command)
				done <- err
			}()
		}
		must(t, errors.Join(<-done, <-done))
		if db := c.recovered(t).service("db"); db.Epoch != epoch {
			t.Fatalf("%q moved the database: %+v", command, db)
		}
		c.checkGate(t, standby, dbAddress, c.w, c.w.Address)
	}
	active.Run(t, "ufw disable")
	standby.Run(t, "ufw disable")
}

// checkGate sends pings from a standby, first with the virtual IP as their source and then with its own address.
// Only the latter may arrive.
func (c *cluster) checkGate(t *testing.T, standby *Machine, vip string, receiver *Machine, address string) {
	t.Helper()
	received := func() (n int) {
		out := receiver.Run(t, `busybox awk '/^Icmp:/ {if (k) print $k; else for (i = 1; i <= NF; i++) if ($i == "InEchos") k = i}' /proc/net/snmp`)
		_, err := fmt.Sscan(out, &n)
		must(t, err)
		return n
	}
	before := received()
	out := standby.Run(t, fmt.Sprintf(`busybox ping -c1 -W30 %[2]s
		ip route add local %[1]s dev lo
		busybox ping -c3 -i0.1 -W1 -w2 -I %[1]s %[2]s || true
		ip route del local %[1]s dev lo
		busybox ping -c1 -W30 %[2]s`, vip, address))
	if got := received() - before; got != 2 {
		t.Errorf("%s received %d pings, want only the 2 from the own address of the standby %s:\n%s", receiver.Name, got, standby.Name, out)
	}
}
