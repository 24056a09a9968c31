package spec

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/iproute"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// This file has the keys that move more than an address: routes, rules, alternate interfaces and the host name.

func hostnameKey() Key {
	return Key{Name: "hostname", Type: String, Class: NeedsStop, Example: `"files.example.org"`, syntax: hostnameSyntax,
		Doc:   "Host name that the processes, hooks and checks of the service see on every node. The node's own name does not change. It cannot be used with systemd units.",
		Level: 5, Scope: PerBlock, field: at(func(s *cluster.ServiceSpec) any { return &s.Hostname })}
}

func alternatesKey() Key {
	return Key{Name: "alternate_interfaces", Type: List, Class: Live, Example: `["eth1"]`, syntax: interfaceSyntax, Only: &Cond{Key: "interface"},
		Doc:   "Other interfaces in the same network, in order of preference. While `interface` has no link, the address uses the first of these that has one. The service fails over only if none does.",
		Level: 5, Scope: PerBlock, field: at(func(v *cluster.VIPSpec) any { return &v.Alternates })}
}

func routesKey() Key {
	return Key{Name: "routes", Type: List, Class: Live, Example: `["192.168.8.0/24 via 10.0.0.1"]`, syntax: routeSyntax,
		Doc:   "Routes that are added and removed with the address, each written as the arguments of `ip route add`. Supported are the types blackhole, unreachable, prohibit and throw, and the options via, dev, src, table, metric, mtu and onlink.",
		Level: 5, Scope: PerBlock, field: at(func(v *cluster.VIPSpec) any { return &v.Routes })}
}

func rulesKey() Key {
	return Key{Name: "rules", Type: List, Class: Live, Example: `["priority 100 from 10.1.0.0/16 table 100"]`, syntax: ruleSyntax,
		Doc:   "Policy routing rules that are added and removed with the address, each written as the arguments of `ip rule add`. A rule needs a priority, and one of table, blackhole, unreachable and prohibit. The selectors are not, from, to, iif, oif and fwmark.",
		Level: 5, Scope: PerBlock, field: at(func(v *cluster.VIPSpec) any { return &v.Rules })}
}

var hostnameRE = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?)*$`)

func hostnameSyntax(s string) (string, *wrong) {
	const hostNameMax = 64 // HOST_NAME_MAX of Linux
	if len(s) > hostNameMax || !hostnameRE.MatchString(s) {
		return "", &wrong{fmt.Sprintf("%q is not a valid host name", short(s)), "use at most 64 letters, digits, hyphens and dots"}
	}
	return s, nil
}

func routeSyntax(s string) (string, *wrong) {
	if _, err := iproute.ParseRoute(s); err != nil {
		return "", &wrong{"invalid route: " + err.Error(), "write " + iproute.RouteSyntax}
	}
	return strings.Join(strings.Fields(s), " "), nil
}

func ruleSyntax(s string) (string, *wrong) {
	if _, err := iproute.ParseRule(s); err != nil {
		return "", &wrong{"invalid rule: " + err.Error(), "write " + iproute.RuleSyntax}
	}
	return strings.Join(strings.Fields(s), " "), nil
}

// identities checks the keys of this file against each other.
func (d *decoder) identities(s *cluster.Spec) {
	routes, rules := claims[netip.Prefix, iproute.Route]{}, claims[uint32, iproute.Rule]{}
	for i := range s.Services {
		sv := &s.Services[i]
		if at := slices.IndexFunc(sv.Processes, func(p cluster.ProcessSpec) bool { return p.Systemd != "" }); at >= 0 && sv.Hostname != "" {
			unit := sv.Processes[at].Systemd
			d.refer(sv, "/hostname", fmt.Sprintf("hostname cannot be used with the unit %s, because systemd starts it with the host name of the node", unit),
				fmt.Sprintf("let hanode start the program instead (hanode spec from-unit %s), or remove hostname", unit))
		}
		count := 0
		for j := range sv.VIPs {
			v := &sv.VIPs[j]
			path := "/vip/" + v.Prefix.String()
			d.alternates(sv, v, path+"/alternate_interfaces")
			if count += len(v.Routes) + len(v.Rules); count > cluster.MaxRoutes {
				d.refer(sv, path, "too many routes and rules", fmt.Sprintf("a service can have at most %d; aggregate them, or use a routing daemon", cluster.MaxRoutes))
				break
			}
			for k, text := range v.Routes {
				if r, err := iproute.ParseRoute(text); err == nil {
					if other := routes.add(r.To, claim[iproute.Route]{r, text, sv, v}); other != nil {
						d.refer(sv, path+"/routes/"+strconv.Itoa(k), fmt.Sprintf("the route %q conflicts with %q of service %s", text, other.text, other.service.Name),
							"give both routes a different metric above 0, or use different tables")
					}
				}
			}
			for k, text := range v.Rules {
				if r, err := iproute.ParseRule(text); err == nil {
					if other := rules.add(r.Priority, claim[iproute.Rule]{r, text, sv, v}); other != nil {
						d.refer(sv, path+"/rules/"+strconv.Itoa(k), fmt.Sprintf("the rule %q conflicts with %q of service %s", text, other.text, other.service.Name),
							"use a different priority, or remove one of them")
					}
				}
			}
		}
	}
}

func (d *decoder) alternates(sv *cluster.ServiceSpec, v *cluster.VIPSpec, path string) {
	switch {
	case len(v.Alternates) > cluster.MaxAlternates:
		d.refer(sv, path, fmt.Sprintf("too many alternate interfaces: %d", len(v.Alternates)), fmt.Sprintf("a virtual IP can have at most %d", cluster.MaxAlternates))
	case slices.Contains(v.Alternates, v.Interface):
		d.refer(sv, path, v.Interface+" is already the interface of this address", "list only the other interfaces")
	case len(v.Alternates) > 0 && v.Interface == "lo", slices.Contains(v.Alternates, "lo"):
		d.refer(sv, path, "lo never loses its link, so it cannot be used with alternate_interfaces", "remove alternate_interfaces, or use Ethernet interfaces")
	}
}

// claim is a route or rule with its place in the spec.
type claim[T any] struct {
	value   T
	text    string
	service *cluster.ServiceSpec
	vip     *cluster.VIPSpec
}

// claims groups routes or rules by a key that those in conflict have in common.
type claims[K comparable, T interface{ Collides(T, bool) bool }] map[K][]claim[T]

// add records c, unless it conflicts with an earlier claim that can be on the same node. It then returns that claim.
func (all claims[K, T]) add(key K, c claim[T]) *claim[T] {
	for _, o := range all[key] {
		same := o.service == c.service
		oneSite := len(o.vip.Sites) == 0 || len(c.vip.Sites) == 0 || meet(o.vip.Sites, c.vip.Sites)
		oneNode := same || meet(o.service.Nodes, c.service.Nodes) || len(o.service.Remotes) > 0 && len(c.service.Remotes) > 0
		if oneSite && oneNode && c.value.Collides(o.value, same) {
			return &o
		}
	}
	all[key] = append(all[key], c)
	return nil
}

// routing checks that the node has the interfaces, gateways and source addresses that a virtual IP refers to.
func (c *inspection) routing(sv *cluster.ServiceSpec, v cluster.VIPSpec) {
	where := "vip " + quote(v.Prefix.String())
	exists := func(key, name string) {
		if _, err := InterfaceFor(cluster.VIPSpec{Interface: name}, c.interfaces); name != "" && err != nil {
			c.say(where+" "+key, err.Error(), "correct the name, or create the interface on that node")
		}
	}
	for _, name := range v.Alternates {
		exists("alternate_interfaces", name)
	}
	if len(v.Routes) == 0 {
		return
	}
	var own, onLink []netip.Prefix
	for _, i := range c.interfaces {
		own = append(own, i.Prefixes...)
	}
	for _, other := range sv.VIPs {
		own = append(own, other.Prefix)
		for _, text := range other.Routes {
			if r, err := iproute.ParseRoute(text); err == nil && r.Type == "" && !r.Via.IsValid() {
				onLink = append(onLink, r.To)
			}
		}
	}
	onLink = append(onLink, own...)
	for _, text := range v.Routes {
		r, _ := iproute.ParseRoute(text) // Parse has accepted it
		exists("routes", r.Dev)
		if r.Via.IsValid() && !r.OnLink && !r.Via.IsLinkLocalUnicast() && !slices.ContainsFunc(onLink, func(p netip.Prefix) bool { return p.Contains(r.Via) }) {
			c.say(where+" routes", fmt.Sprintf("the gateway of the route %q is not in a subnet of this node or service", text), "correct the gateway, or add onlink")
		}
		if r.Src.IsValid() && !slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Addr() == r.Src }) {
			c.say(where+" routes", fmt.Sprintf("the source of the route %q is not an address of this node or service", text), "use a virtual IP of the service as src")
		}
	}
}
