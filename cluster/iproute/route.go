// Package iproute parses the routes and policy rules of a spec, which use a subset of the syntax of ip-route(8) and ip-rule(8).
// It is pure: netid/vip installs them.
package iproute

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// MainTable is the routing table that a route uses by default.
const MainTable = 254

// Route is one route.
type Route struct {
	Type   string // "" for unicast; otherwise blackhole, unreachable, prohibit or throw
	To     netip.Prefix
	Via    netip.Addr // invalid: the destination is on the link
	Dev    string
	Src    netip.Addr
	Table  uint32
	Metric uint32
	MTU    uint32
	OnLink bool
}

// RouteSyntax summarizes what ParseRoute accepts.
const RouteSyntax = "[blackhole|unreachable|prohibit|throw] PREFIX|default [via ADDRESS] [dev INTERFACE] [src ADDRESS] [table NUMBER] [metric NUMBER] [mtu NUMBER] [onlink]"

var routeTypes = []string{"blackhole", "unreachable", "prohibit", "throw"}

// ParseRoute parses the arguments of "ip route add". The default metric is the lowest one of the address family, so that the route takes
// precedence over the node's own route to the same destination.
func ParseRoute(text string) (Route, error) {
	r, w := Route{Table: MainTable}, split(text)
	to := w.next()
	if slices.Contains(routeTypes, to) {
		r.Type, to = to, w.next()
	}
	if to == "" {
		return r, errors.New("the destination is missing")
	}
	if to != "default" {
		r.To = w.prefix(to)
	}
	for w.more() {
		switch key := w.key(nil); key {
		case "via":
			r.Via = w.address(w.value(key))
		case "src":
			r.Src = w.address(w.value(key))
		case "dev":
			r.Dev = w.device(key)
		case "table":
			r.Table = w.table(key)
		case "metric":
			r.Metric = w.number(key, 0, 1<<32-1)
		case "mtu":
			r.MTU = w.number(key, 68, 65520)
		case "onlink":
			r.OnLink = true
		default:
			w.fail("%.40q is not supported", key)
		}
	}
	if to == "default" {
		r.To = everything(r.Via.Is6() || r.Src.Is6())
	}
	v6 := r.To.Addr().Is6()
	if v6 {
		r.Metric = cmp.Or(r.Metric, 1) // the kernel reads 0 as 1024
	}
	switch {
	case w.err != nil:
		return r, w.err
	case r.Via.IsValid() && r.Via.Is6() != v6, r.Src.IsValid() && r.Src.Is6() != v6:
		return r, errMixed
	case r.Type != "" && (r.Via.IsValid() || r.Dev != "" || r.Src.IsValid()):
		return r, fmt.Errorf("a route of type %s cannot have via, dev or src", r.Type)
	case r.OnLink && !r.Via.IsValid():
		return r, errors.New("onlink requires via")
	}
	return r, nil
}

// UsesInterfaceOf reports whether the route leaves through whichever interface has the virtual IP. Otherwise, Dev names the interface, or the
// kernel finds it from the gateway.
func (r Route) UsesInterfaceOf(vip netip.Prefix) bool {
	return r.Type == "" && r.Dev == "" && (!r.Via.IsValid() || r.OnLink || r.Via.Is6() && r.Via.IsLinkLocalUnicast() || vip.Contains(r.Via))
}

// Collides reports whether two routes cannot be managed independently on one node. With different owners, that includes an IPv4 route with
// metric 0, because a request to delete it matches any metric.
func (r Route) Collides(other Route, sameOwner bool) bool {
	return r.Table == other.Table && r.To == other.To && (r.Metric == other.Metric || !sameOwner && min(r.Metric, other.Metric) == 0)
}
