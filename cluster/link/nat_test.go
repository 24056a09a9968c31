package link_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
)

// The lab tests real NAT. Here one of a member's two addresses is where it listens, and the other one is dead or another member's.
func TestAMemberIsReachedAtWhicheverOfItsTwoAddressesWorks(t *testing.T) {
	w := newWorld(t)
	a := w.start(w.person("a", cluster.RoleNode), oneLink)
	other := w.start(w.person("other", cluster.RoleNode), []netip.AddrPort{netip.MustParseAddrPort("127.0.0.3:0")})
	dead := netip.MustParseAddrPort("127.0.0.4:1")
	for name, c := range map[string]struct{ private, public netip.AddrPort }{
		"inside":              {public: dead},
		"outside":             {private: dead},
		"same-address":        {private: a.Self().Addrs[0]},
		"address-of-stranger": {private: other.Self().Addrs[0]},
	} {
		b := w.start(w.person(name, cluster.RoleNode), []netip.AddrPort{netip.MustParseAddrPort("127.0.0.2:0")})
		b.echo(link.API, nil)
		listed, real := b.Self(), b.Self().Addrs[0]
		listed.ReachedAt = []netip.AddrPort{c.public}
		if c.private.IsValid() {
			listed.Addrs, listed.ReachedAt = []netip.AddrPort{c.private}, []netip.AddrPort{real}
		}
		b.SetPeers([]link.Peer{a.Self()})
		a.SetPeers([]link.Peer{listed})
		within(t, time.Minute, name+": the link is up", func() bool { return a.up(b.person) == 1 && b.up(a.person) == 1 })
		if links := a.links(b.person); len(links) != 1 || links[0].Via != real {
			t.Errorf("%s: links %+v, want one through %v", name, links, real)
		}
		ask(t, dial(t, a, b, link.API), name)
	}
}
