package vip

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/iproute"
)

// Routes and rules are in the kernel while their VIP is claimed. They are not compared with a listing, which is expensive on a router with a
// full table. Each tick adds them again instead, and the kernel answers EEXIST for those that are still there.

// entry is a route or rule of a VIP with its requests. Only their sequence numbers change, under mu.
type entry struct {
	key      entryKey
	what     string // such as: route "default via 10.0.0.1"
	rank     int    // entries are added in this order
	dev      string // the interface that the route names
	optional bool   // hanode's own route for an alternate interface, which several VIPs may share
	add, del []byte
}

// entryKey identifies an entry across changes of the spec and of the interfaces.
type entryKey struct {
	service cluster.ServiceNo
	route   iproute.Route
	ifindex int
	rule    iproute.Rule
}

// A gateway must be reachable before a route can use it, and a table should be complete before a rule selects it.
const (
	rankOnLink = iota
	rankGateway
	rankRule
)

// outcome is the result of the last attempt to add an entry.
type outcome struct {
	*entry
	err error
}

// planRouting builds the entries of a VIP at its place. A route whose interface does not exist is left out; routingTrouble reports it.
func planRouting(snap *snapshot, a Address, at place) (out []*entry) {
	own := at.index
	if at.noPrefixRoute {
		own = at.parent // the network's route is there
	}
	route := func(r iproute.Route, ifindex int, text string) *entry {
		e := &entry{key: entryKey{service: a.Service, route: r, ifindex: ifindex}, what: fmt.Sprintf("route %q", text), dev: r.Dev}
		if r.Via.IsValid() {
			e.rank = rankGateway
		}
		if r.Dev == "" || ifindex != 0 {
			e.add, e.del = routeRequests(r, ifindex)
		}
		return e
	}
	if a.onAlternate(at) && !a.Prefix.IsSingleIP() {
		// The kernel keeps using the network's route through an interface that has lost its carrier.
		r, _ := iproute.ParseRoute(a.Prefix.Masked().String())
		e := route(r, own, r.To.String())
		e.optional = true
		out = append(out, e)
	}
	for _, text := range a.Routes {
		r, _ := iproute.ParseRoute(text) // see validateRouting
		ifindex := 0
		if l := snap.byName(r.Dev); l != nil {
			ifindex = l.Index
		} else if r.UsesInterfaceOf(a.Prefix) {
			ifindex = own
		}
		out = append(out, route(r, ifindex, text))
	}
	for _, text := range a.Rules {
		r, _ := iproute.ParseRule(text)
		e := &entry{key: entryKey{service: a.Service, rule: r}, what: fmt.Sprintf("rule %q", text), rank: rankRule}
		e.add, e.del = ruleRequests(r)
		out = append(out, e)
	}
	return out
}

func validateRouting(a Address) error {
	for _, text := range a.Routes {
		if _, err := iproute.ParseRoute(text); err != nil {
			return fmt.Errorf("VIP %v: invalid route %q: %w", a.Prefix, text, err)
		}
	}
	for _, text := range a.Rules {
		if _, err := iproute.ParseRule(text); err != nil {
			return fmt.Errorf("VIP %v: invalid rule %q: %w", a.Prefix, text, err)
		}
	}
	return nil
}

// routingIsCurrent reports whether the slot's entries still fit the spec and the interfaces that they name.
func (s *slot) routingIsCurrent(snap *snapshot, a Address) bool {
	return slices.Equal(s.Routes, a.Routes) && slices.Equal(s.Rules, a.Rules) && !slices.ContainsFunc(s.routing, func(e *entry) bool {
		if l := snap.byName(e.dev); l != nil {
			return l.Index != e.key.ifindex
		}
		return e.add != nil && e.dev != ""
	})
}

// routingOf lists the entries of a service in the order in which they are added. mu is held.
func (k *Keeper) routingOf(svc cluster.ServiceNo) (out []*entry) {
	for _, s := range k.slots {
		if s.Service == svc {
			out = append(out, s.routing...)
		}
	}
	out = slices.DeleteFunc(out, func(e *entry) bool { return e.add == nil })
	slices.SortStableFunc(out, func(a, b *entry) int { return cmp.Compare(a.rank, b.rank) })
	return out
}

// addRouting adds those entries of a claimed service that the kernel does not have. mu is held.
func (k *Keeper) addRouting(svc cluster.ServiceNo) {
	if !k.cfg.MayServe(svc) {
		return // the guard may have removed them already
	}
	entries := k.routingOf(svc)
	reqs := make([][]byte, len(entries))
	for i, e := range entries {
		reqs[i] = e.add
	}
	done := map[entryKey]bool{}
	for i, err := range k.route.Do(reqs...) {
		e := entries[i]
		if done[e.key] {
			continue // two VIPs share the route for their alternate interface
		}
		done[e.key] = true
		last, tried := k.routed[e.key]
		added := tried && last.err == nil
		switch exists := errors.Is(err, unix.EEXIST); {
		case exists && (added || e.optional || e.rank == rankRule || e.key.route.To.Addr().Is4()): // only for IPv6 can it be somebody else's route
			err = nil
		case exists:
			err = errors.New("the node already has a route to that destination with the same metric")
		case err == nil && added:
			k.log.Warn("restored a route or rule that had disappeared", "service", uint32(svc), "what", e.what)
		}
		k.routed[e.key] = outcome{e, err}
	}
}

// dropRouting deletes the entries that were added and are no longer wanted: rules first, so that none selects a partial table. mu is held.
func (k *Keeper) dropRouting() error {
	if len(k.routed) == 0 {
		return nil
	}
	wanted := map[entryKey]bool{}
	for _, s := range k.slots {
		for _, e := range s.routing {
			wanted[e.key] = k.tenures[s.Service] != nil
		}
	}
	var stale []*entry
	for key, o := range k.routed {
		if !wanted[key] {
			stale = append(stale, o.entry)
		}
	}
	sortForDeletion(stale)
	reqs := make([][]byte, len(stale))
	for i, e := range stale {
		reqs[i] = e.del
	}
	var errs []error
	for i, err := range k.route.Do(reqs...) {
		// The kernel may have deleted a more specific rule of ours instead. addRouting restores that one if it is still wanted.
		for n := 0; err == nil && stale[i].rank == rankRule && n < cluster.MaxRoutes; n++ {
			err = k.route.Do(reqs[i])[0]
		}
		if err != nil && !absent(err) {
			errs = append(errs, fmt.Errorf("cannot remove the %s: %w", stale[i].what, err))
		} else {
			delete(k.routed, stale[i].key)
		}
	}
	return errors.Join(errs...)
}

// sortForDeletion puts rules first, and the more specific of them before the others. The kernel deletes the first rule that has all the
// selectors of the request, which may be one that has more.
func sortForDeletion(entries []*entry) {
	slices.SortStableFunc(entries, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(len(b.del), len(a.del)))
	})
}

// keepRouting brings the routes and rules of all services to the wanted state. mu is held.
func (k *Keeper) keepRouting() error {
	err := k.dropRouting()
	for svc := range k.tenures {
		k.addRouting(svc)
	}
	return err
}

// routingDeletions are the requests with which the guard removes the routes and rules of a service. mu is held.
func (k *Keeper) routingDeletions(svc cluster.ServiceNo) (out [][]byte) {
	entries := slices.DeleteFunc(k.routingOf(svc), func(e *entry) bool { return e.optional })
	for _, s := range k.slots {
		if s.Service == svc && len(s.Alternates) > 0 && !s.Prefix.IsSingleIP() { // also before the alternate interface is used
			r, _ := iproute.ParseRoute(s.Prefix.Masked().String())
			_, del := routeRequests(r, 0)
			entries = append(entries, &entry{del: del})
		}
	}
	sortForDeletion(entries)
	for _, e := range entries {
		out = append(out, withoutAck(e.del))
	}
	return out
}

// routingTrouble reports the first route of a VIP whose interface is missing or has no link. mu is held.
func (k *Keeper) routingTrouble(s *slot) error {
	for _, e := range s.routing {
		switch l, ok := k.state[e.key.ifindex]; {
		case e.dev == "":
		case !ok:
			return fmt.Errorf("the %s needs the interface %s, which does not exist", e.what, e.dev)
		case !l.Up:
			return fmt.Errorf("the %s needs the interface %s, which has no link", e.what, e.dev)
		}
	}
	return nil
}

// RoutingError reports the first route or rule of a claimed service that the kernel refuses. It is tried again at each tick.
func (k *Keeper) RoutingError(svc cluster.ServiceNo) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.tenures[svc] == nil || len(k.routed) == 0 {
		return nil
	}
	for _, e := range k.routingOf(svc) {
		if err := k.routed[e.key].err; err != nil && !e.optional {
			return fmt.Errorf("cannot add the %s: %w", e.what, err)
		}
	}
	return nil
}
