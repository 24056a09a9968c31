package convert

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// doctor collects what is wrong.
type doctor struct {
	found []Finding
}

func (d *doctor) say(at place, warning bool, do, format string, args ...any) {
	if len(d.found) == maxFindings {
		return
	}
	if f := (Finding{At: at, Warning: warning, What: fmt.Sprintf(format, args...), Do: do}); !slices.Contains(d.found, f) {
		d.found = append(d.found, f)
	}
}

// maxFindings is what somebody may read.
const maxFindings = 200

const (
	broken = false
	risky  = true
)

// Diagnose says what is wrong in a set-up of keepalived as it is, by keepalived.conf(5): first what is broken, then what is risky.
func Diagnose(in []Node, m Machine) []Finding {
	d, nodes := &doctor{}, models(in, m)
	for _, n := range nodes {
		for _, f := range n.findings {
			d.say(f.At, f.Warning, f.Do, "%s", f.What)
		}
		for _, i := range n.instances {
			d.instance(i)
		}
		d.sameID(n)
		d.programs(n)
	}
	for _, u := range units(nodes) {
		d.unit(u, nodes)
	}
	slices.SortStableFunc(d.found, func(a, b Finding) int {
		if a.Warning != b.Warning {
			return map[bool]int{true: 1, false: -1}[a.Warning]
		}
		return cmp.Or(cmp.Compare(a.At.File, b.At.File), cmp.Compare(a.At.Line, b.At.Line))
	})
	return d.found
}

// instance looks at one instance alone.
func (d *doctor) instance(i *instance) {
	if i.id < 1 || i.id > 255 {
		d.say(i.lineOf("virtual_router_id"), broken, "write virtual_router_id with a number from 1 to 255, the same on every node", "%s has no valid virtual_router_id, so keepalived does not run it", i.name)
	}
	if i.dev == "" && len(i.peers) == 0 {
		d.say(i.at, broken, "write interface NAME", "%s has no interface, so keepalived does not run it", i.name)
	}
	stays, delay := i.stays(), i.lines["preempt_delay"]
	if stays != nil && i.priority == 255 {
		d.say(stays.At, broken, "use priority 254 or less", "nopreempt does not work with priority 255")
	}
	if stays != nil && i.master {
		d.say(stays.At, broken, "use state BACKUP on every node, and let the priorities decide which is preferred", "nopreempt does not work with state MASTER: this node takes %s back as soon as it returns", i.name)
	}
	if delay != nil && i.master {
		d.say(delay.At, broken, "write state BACKUP on every node", "preempt_delay does not work with state MASTER")
	}
	if delay != nil && stays != nil && !i.master {
		d.say(delay.At, risky, "remove one of the two", "preempt_delay has no effect together with nopreempt")
	}
	if len(i.addresses) == 0 && len(i.notifies) == 0 {
		d.say(i.at, broken, "write virtual_ipaddress { ADDRESS/LENGTH }", "%s has no address and no script, so there is nothing to fail over", i.name)
	}
	if !i.third && i.interval != float64(int(i.interval)) {
		d.say(i.at, risky, "write vrrp_version 3 in global_defs of every node", "advert_int %v is rounded, because VRRP version 2 supports only whole seconds", i.interval)
	}
	if i.strict != nil {
		if len(i.peers) > 0 {
			d.say(i.strict.At, broken, "remove "+i.strict.Name(), "%s does not allow unicast_peer, so keepalived does not run %s", i.strict.Name(), i.name)
		} else if i.priority != 255 {
			d.say(i.strict.At, broken, "remove "+i.strict.Name(), "with %s, the addresses of %s drop all packets, including pings, unless its priority is 255", i.strict.Name(), i.name)
		}
	}
}

// sameID looks for instances of one node that hear each other's messages as their own.
func (d *doctor) sameID(n *node) {
	first := map[string]*instance{}
	for _, i := range n.instances {
		v6 := len(i.addresses) > 0 && i.addresses[0].prefix.Addr().Is6()
		key := fmt.Sprint(i.id, i.dev, v6, len(i.peers) > 0)
		if o := first[key]; o != nil && i.id != 0 {
			d.say(i.lineOf("virtual_router_id"), broken, "give each instance a unique number", "%s and %s have the same virtual_router_id %d on %s", o.name, i.name, i.id, i.dev)
		} else {
			first[key] = i
		}
	}
}

// programs reports what was found in the scripts of a node.
func (d *doctor) programs(n *node) {
	for _, key := range slices.Sorted(maps.Keys(n.tracked)) {
		if t := n.tracked[key]; !t.used {
			d.say(t.block.At, broken, "add it to track_"+strings.Fields(key)[0]+" in the instance", "the check %s never runs, because no instance tracks it", t.block.Arg(1))
		}
	}
	for _, c := range n.commands {
		for _, f := range c.findings {
			d.say(f.At, f.Warning, f.Do, "%s", f.What)
		}
		if name := c.line.Name(); c.role != nil && (name == "notify" || name == "notify_backup") {
			d.say(c.line.At, risky, "make the database start as a replica", "%s sets a replication role (%v). After a crash, the database accepts writes as a second master until keepalived has started and run it", name, c.role)
		}
	}
	for _, i := range n.instances {
		for _, t := range i.tracks {
			if t.isPreference() {
				d.say(t.line.At, risky, "remove the weight if a failure should release the addresses", "the check %s is a preference rather than a health check: it only tests for a file, and a node on which it fails can keep the addresses", t.name())
			}
		}
	}
}

// unit compares what the nodes say of the same addresses.
func (d *doctor) unit(u *unit, nodes []*node) {
	order := slices.DeleteFunc(u.order(nodes), func(k int) bool { return !nodes[k].known })
	if len(order) < 2 {
		return
	}
	var have []*instance
	for _, k := range order {
		if len(u.per[k]) == 0 {
			d.say(u.all()[0].at, broken, "add the instance on that node, with a lower priority", "%s has no instance %s, so it cannot take over", nodes[k].name, u.name)
			continue
		}
		have = append(have, u.per[k][0])
	}
	if len(have) == 0 {
		return
	}
	for n, i := range have[1:] {
		d.pair(have[0], i, n == 0)
	}
	if !u.group {
		d.weights(u, have)
		return
	}
	for _, k := range order[1:] {
		for at, i := range u.per[k] {
			if at > 0 && at < len(u.per[order[0]]) && (i.priority > u.per[order[0]][at].priority) != (u.per[k][0].priority > u.per[order[0]][0].priority) {
				d.say(i.lineOf("priority"), broken, "give one node the higher priority in all instances of the group", "in the group %s, one node is preferred for %s and the other for %s, so they preempt each other endlessly", u.name, u.per[k][0].name, i.name)
			}
		}
	}
}

// pair compares an instance with that of the preferred node.
func (d *doctor) pair(a, b *instance, next bool) {
	const both = "each node considers the other dead, and both claim the addresses (split brain)"
	differ := func(at place, what string, x, y any) {
		d.say(at, broken, "use the same value on every node", "%s of %s differs: %v and %v (%s). As a result, %s", what, b.name, x, y, printable(a.at.String()), both)
	}
	if a.id != b.id {
		differ(b.lineOf("virtual_router_id"), "virtual_router_id", b.id, a.id)
	}
	if a.secret != b.secret {
		d.say(b.at, broken, "use the same settings on every node", "authentication of %s differs from that in %s. As a result, %s", b.name, a.at, both)
	}
	if a.interval != b.interval {
		differ(b.at, "advert_int", b.interval, a.interval)
	}
	if (len(a.peers) > 0) != (len(b.peers) > 0) {
		d.say(b.at, broken, "write unicast_peer on every node, or on none", "one node uses unicast_peer and the other uses multicast. As a result, %s", both)
	}
	for _, x := range []struct{ from, to *instance }{{a, b}, {b, a}} {
		if len(x.from.peers) > 0 && x.to.source != "" && !slices.Contains(x.from.peers, x.to.source) {
			d.say(x.from.at, broken, "add that address to unicast_peer", "unicast_peer of %s does not list %s, the source address of the other node (%s). As a result, %s", x.from.name, x.to.source, x.to.at, both)
		}
	}
	switch {
	case a.priority == b.priority && a.master && b.master:
		d.say(b.lineOf("priority"), broken, "write state BACKUP and a lower priority on one of them", "both nodes are MASTER with priority %d, so only their IP addresses decide which one owns %s", b.priority, b.name)
	case a.priority == b.priority && a.stays() == nil:
		d.say(b.lineOf("priority"), risky, "give one of them a higher priority", "both nodes have priority %d, so only their IP addresses decide which one owns %s", b.priority, b.name)
	case a.master && b.master && next:
		d.say(b.lineOf("state"), risky, "write state BACKUP on one of them", "both nodes start as MASTER, so both briefly have the addresses whenever this one starts")
	}
	d.addresses(a, b)
}

func (d *doctor) addresses(a, b *instance) {
	for _, x := range []struct{ from, to *instance }{{a, b}, {b, a}} {
		others := map[netip.Addr]*address{}
		for k := range x.to.addresses {
			others[x.to.addresses[k].prefix.Addr()] = &x.to.addresses[k]
		}
		for _, v := range x.from.addresses {
			o := others[v.prefix.Addr()]
			switch {
			case o == nil:
				d.say(v.line.At, broken, "list the same addresses on every node", "%s is missing from %s (%s), so no node has it after a failover", v.prefix.Addr(), x.to.name, x.to.at)
			case x.from == b && o.prefix.Bits() != v.prefix.Bits():
				d.say(v.line.At, broken, "use the same prefix length on every node", "the prefix length of %s is /%d here and /%d in %s, so some hosts are unreachable after a failover", v.prefix.Addr(), v.prefix.Bits(), o.prefix.Bits(), printable(o.line.At.String()))
			case x.from == b && o.plain != v.plain:
				d.say(v.line.At, risky, "put it in the same block on every node", "%s is in virtual_ipaddress on one node and in virtual_ipaddress_excluded on the other", v.prefix.Addr())
			}
		}
	}
}

// weights finds out whether a check that fails on the preferred node moves the addresses at all.
func (d *doctor) weights(u *unit, have []*instance) {
	if len(have) < 2 {
		return
	}
	well := func(i *instance) int {
		p := i.priority
		for _, t := range i.tracks {
			p += max(0, t.weight)
		}
		return min(p, 254)
	}
	best, next := have[0], have[1]
	for _, i := range have[1:] {
		if well(i) > well(next) {
			next = i
		}
	}
	top, second := well(best), well(next)
	for _, t := range best.tracks {
		w := t.weight
		if w == 0 || t.reverse {
			continue
		}
		ill := top - max(w, -w)
		switch {
		case ill >= second:
			d.say(t.line.At, broken, fmt.Sprintf("use weight %d, or remove the weight", -(best.priority-next.priority+10)), "the check %s cannot trigger a failover of %s: when it fails, this node has priority %d and the next node has %d", t.name(), u.name, ill, second)
		case next.stays() != nil:
			d.say(t.line.At, broken, "remove the weight, so that the node releases the addresses when the check fails", "the check %s cannot trigger a failover of %s: it only lowers the priority, which the other node ignores because of nopreempt", t.name(), u.name)
		}
	}
}
