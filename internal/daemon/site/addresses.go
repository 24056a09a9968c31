package site

import (
	"net"
	"net/netip"
	"slices"

	"github.com/hanode/hanode/cluster/link"
)

// A guest learns the addresses of its host's nodes over its connections to them. If all of those addresses change at once, it has no
// connection left. The nodes that moved are guests here and still reach this site, so each states its address when it connects.
// An address is only a hint: TLS decides who has answered.

type guestName struct{ site, node string }

func (h *Host) noteAddrs(from Caller, addrs []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.addrs == nil {
		h.addrs = map[guestName][]string{}
	}
	h.addrs[guestName{from.Site, from.Node}] = addrs[:min(len(addrs), 2*link.MaxLinks)]
}

// toldBy returns the addresses that a node of another site stated when it last connected.
func (h *Host) toldBy(site, node string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.addrs[guestName{site, node}]
}

func (g *Guest) ownAddrs() []string {
	if g.cfg.own == nil {
		return nil
	}
	return g.cfg.own()
}

// addrsOf lists the addresses to try for a node of the host. It is empty if the node has left.
func (g *Guest) addrsOf(node string) (addrs []netip.AddrPort) {
	nodes := g.lastTold().Nodes
	i := slices.IndexFunc(nodes, func(n Node) bool { return n.Name == node })
	if i < 0 {
		return nil
	}
	known := nodes[i].Addrs
	if g.cfg.callsFrom != nil {
		known = slices.Concat(g.cfg.callsFrom(g.id.Site, node), known)
	}
	for _, a := range known {
		if ap, err := netip.ParseAddrPort(a); err == nil && !slices.Contains(addrs, ap) {
			addrs = append(addrs, ap)
		}
	}
	return addrs
}

func (g *Guest) connectedAt(node string, addr net.Addr) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.worked == nil {
		g.worked = map[string]string{}
	}
	g.worked[node] = addr.String()
}

// workedFirst puts the address at which a node last proved its identity before its other addresses. A replication stream takes the
// first address that accepts a TCP connection, and the private address of a node behind NAT may belong to another machine here.
func (g *Guest) workedFirst(node string, addrs []string) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	worked, ok := g.worked[node]
	if !ok {
		return addrs
	}
	return append([]string{worked}, slices.DeleteFunc(slices.Clone(addrs), func(a string) bool { return a == worked })...)
}
