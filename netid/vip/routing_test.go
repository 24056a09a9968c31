package vip

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// ip runs a script of ip commands in a namespace.
func ip(t *testing.T, ns *nstest.NS, script string) string {
	t.Helper()
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("needs ip")
	}
	out, err := ns.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// routingOfHost is what ip shows of hanode's routes and rules.
func routingOfHost(t *testing.T, ns *nstest.NS) string {
	t.Helper()
	return ip(t, ns, "for f in -4 -6; do ip $f route show table all; ip $f -d rule; done | grep 'proto 104' || true")
}

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(tier.Hang); !cond(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// asGuard sends prepared requests in the way of the guard.
func asGuard(ns *nstest.NS, requests [][]byte) {
	ns.MustDo(func() error {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		for _, r := range requests {
			if _, err := unix.Write(fd, r); err != nil {
				return err
			}
		}
		return nil
	})
}

func gatewayAddresses() []Address {
	v4, v6 := vip4(), vip6()
	v4.Routes = []string{"10.8.0.0/16 via 192.0.2.1 table 70000 mtu 1400", "192.0.2.1", "default via 10.0.0.9 src 10.0.0.50", "blackhole 10.9.0.0/16 metric 7", "10.7.0.0/16 via 192.0.2.9 dev eth0 onlink"}
	v4.Rules = []string{"priority 100 from 10.1.0.0/16 fwmark 5/0xff table 70000", "priority 100 from 10.1.0.0/16 table 70000", "priority 40000 not to 10.0.0.0/8 iif eth0 prohibit"}
	v6.Routes = []string{"default via fe80::9 src fd00::50", "unreachable fd09::/64 table 100", "fd07::/64"}
	v6.Rules = []string{"priority 100 from ::/0 oif eth0 table 100"}
	return []Address{v4, v6}
}

var gatewayShows = []string{
	"10.8.0.0/16 via 192.0.2.1 dev eth0 table 70000 proto 104 mtu 1400", "192.0.2.1 dev eth0 proto 104 scope link", "default via 10.0.0.9 dev eth0 proto 104 src 10.0.0.50",
	"blackhole 10.9.0.0/16 proto 104 metric 7", "10.7.0.0/16 via 192.0.2.9 dev eth0 proto 104 onlink",
	"100: from 10.1.0.0/16 fwmark 0x5/0xff lookup 70000 proto 104", "100: from 10.1.0.0/16 lookup 70000 proto 104", "40000: not from all to 10.0.0.0/8 iif eth0 prohibit proto 104",
	"default via fe80::9 dev eth0 proto 104 src fd00::50 metric 1", "unreachable fd09::/64 dev lo table 100 proto 104", "fd07::/64 dev eth0 proto 104 metric 1", "100: from all oif eth0 lookup 100 proto 104",
}

func TestRoutesAndRulesExistOnlyWithTheirVIP(t *testing.T) {
	t.Parallel()
	_, hosts := lan(t, 1)
	ns := hosts[0]
	const all = "for f in -4 -6; do ip $f route show table all | grep -v 'table local'; ip $f rule; done"
	before := ip(t, ns, "ip route add default via 10.0.0.9; ip -6 route add default via fd00::8; ip rule add priority 100 from 10.1.0.0/16 table 70000; "+all)
	var expired atomic.Bool
	h := keep(t, ns, Config{Tick: 50 * time.Millisecond, MayServe: func(cluster.ServiceNo) bool { return !expired.Load() }}, gatewayAddresses()...)
	stop := h.start()
	installed := func() {
		t.Helper()
		eventually(t, "all routes and rules are there", func() bool { return strings.Count(routingOfHost(t, ns), "proto 104") == len(gatewayShows) })
		for _, line := range gatewayShows {
			if got := routingOfHost(t, ns); !strings.Contains(got, line) {
				t.Fatalf("%q is missing from %s", line, got)
			}
		}
	}
	removed := func(how string) {
		t.Helper()
		if got := ip(t, ns, all); got != before {
			t.Fatalf("after %s, the node has\n%s\nwant\n%s", how, got, before)
		}
	}
	removed("SetKnown")
	h.claim()
	installed()
	if got := ip(t, ns, "ip route get 8.0.0.1; ip route get 2001:db8::1"); !strings.Contains(got, "src 10.0.0.50") || !strings.Contains(got, "via fe80::9") {
		t.Errorf("the node's own default routes take precedence: %s", got)
	}
	ip(t, ns, "ip route del 10.7.0.0/16; ip -6 rule del priority 100")
	installed()
	h.drop()
	removed("Drop")

	h.claim()
	installed()
	h.k.mu.Lock() // waits for a round that has already checked the lease
	expired.Store(true)
	h.k.mu.Unlock()
	asGuard(ns, h.k.Deletions(svc))
	stop()
	if err := h.k.compare(true); err != nil {
		t.Fatal(err)
	}
	removed("the guard's requests")

	expired.Store(false)
	h.drop()
	stop = h.start()
	h.claim()
	installed()
	stop()
	if err := keep(t, ns, Config{}).k.Clean(t.Context()); err != nil {
		t.Fatal(err)
	}
	removed("a restart")
}

func TestRoutesChangeWhileClaimedAndFailuresAreReported(t *testing.T) {
	t.Parallel()
	sw, ns := lan(t, 1)
	v := vip6()
	v.Routes = []string{"fd07::/64 via fd00::7"}
	ip(t, ns[0], "ip route add fd08::/64 via fd00::9 metric 5")
	h := keep(t, ns[0], Config{Tick: 50 * time.Millisecond}, v).run()
	h.claim()
	v.Routes = []string{"fd08::/64 via fd00::7 metric 5", "fd09::/64 dev eth1"}
	if err := h.k.SetKnown([]Address{v}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the conflict is reported", func() bool { return h.k.RoutingError(svc) != nil })
	if got := routingOfHost(t, ns[0]); got != "" {
		t.Errorf("left or merged: %s", got)
	}
	if all, err := h.k.Reach(svc); all || err == nil || !strings.Contains(err.Error(), "eth1, which does not exist") {
		t.Errorf("Reach: %v, %v", all, err)
	}
	ip(t, ns[0], "ip route del fd08::/64")
	nstest.Plug(t, sw, "q0", ns[0], "eth1", "02:00:00:00:01:01")
	eventually(t, "both routes are added", func() bool {
		_, err := h.k.Reach(svc)
		return err == nil && h.k.RoutingError(svc) == nil && strings.Count(routingOfHost(t, ns[0]), "proto 104") == 2
	})
}

func TestAVIPUsesItsAlternateInterfaceWhileTheFirstHasNoLink(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]Address{"IPv4": vip4(), "IPv6": vip6(), "virtual MAC": withMAC(vip4(), testMAC)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sw, ns := lan(t, 2)
			nstest.Plug(t, sw, "q0", ns[0], "eth1", "02:00:00:00:01:01")
			v.Interface, v.Alternates = "eth0", []string{"missing", "eth1"}
			const hold = 300 * time.Millisecond
			h := keep(t, ns[0], Config{Tick: 50 * time.Millisecond, ReturnAfter: hold}, v).run()
			serve(t, ns[0], "a")
			h.claim()
			answers := func(onAlternate bool) {
				t.Helper()
				eventually(t, "the VIP answers on the expected interface", func() bool {
					return (h.k.OnAlternate(svc) != "") == onAlternate && ask(ns[1], v.Prefix.Addr().String(), 500*time.Millisecond) == "a"
				})
				if _, err := h.k.Reach(svc); err != nil {
					t.Fatal(err)
				}
			}
			answers(false)
			early := h.k.Deletions(svc)
			sw.Down("p0")
			answers(true)
			began := time.Now()
			sw.Up("p0")
			answers(false)
			if took := time.Since(began); took < hold {
				t.Errorf("the VIP returned after %v", took)
			}
			eventually(t, "the route through eth1 is gone", func() bool { return routingOfHost(t, ns[0]) == "" })
			sw.Down("p0")
			answers(true)
			sw.Down("q0")
			eventually(t, "the VIP is reported as unreachable", func() bool { all, _ := h.k.Reach(svc); return all })
			if _, wrong := h.saw(Removed); wrong {
				t.Error("a move was reported as the removal of a stray address")
			}
			onAlternate := DeleteMessage(ns[0].LinkByName("eth1").Attrs().Index, v.Prefix)
			if !v.virtual() && !slices.ContainsFunc(early, func(m []byte) bool { return slices.Equal(m, onAlternate) }) {
				t.Error("the guard could not remove the VIP from the alternate interface")
			}
		})
	}
}

func TestARemovedRuleIsDeletedBehindAMoreSpecificOne(t *testing.T) {
	t.Parallel()
	_, ns := lan(t, 1)
	v := vip4()
	v.Rules = []string{"priority 100 from 10.1.0.0/16 fwmark 5 table 7", "priority 100 from 10.1.0.0/16 table 7"}
	h := keep(t, ns[0], Config{}, v)
	h.claim()
	v.Rules = v.Rules[:1]
	if err := errors.Join(h.k.SetKnown([]Address{v}), h.k.compare(true)); err != nil {
		t.Fatal(err)
	}
	if got := routingOfHost(t, ns[0]); got != "100: from 10.1.0.0/16 fwmark 0x5 lookup 7 proto 104" {
		t.Errorf("after the change, the node has %q", got)
	}
	h.drop()
	if got := routingOfHost(t, ns[0]); got != "" {
		t.Errorf("after Drop, the node has %q", got)
	}
}
