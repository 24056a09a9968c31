package specs

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/iproute"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
)

// checkRoutes finds new routes that would divert the traffic to a member. The active node would lose its lease whenever it adds such a route, and
// no later apply could reach it. A route that overrides one of the attached subnets is refused. For other members, only the node's routing table
// could tell, so they get a warning.
func checkRoutes(st *state.State, next *cluster.Spec, attached []netip.Prefix) (problems, warnings []spec.Problem) {
	for i := range next.Services {
		s := &next.Services[i]
		inForce := routesOf(st.Compiled().Service(s.Name))
		for _, text := range routesOf(s) {
			r, err := iproute.ParseRoute(text)
			if err != nil || r.Table != iproute.MainTable || slices.Contains(inForce, text) {
				continue
			}
			name, addr, certain := divertedMember(st.Members, r.To, attached)
			p := spec.Problem{Where: fmt.Sprintf("service %q", s.Name), Remedy: "narrow the route, or put it in another table and select that with a rule"}
			switch {
			case certain:
				p.What = fmt.Sprintf("the route %q would divert the cluster's traffic to %s (%s)", text, name, addr)
				problems = append(problems, p)
			case name != "":
				p.What = fmt.Sprintf("the route %q covers %s (%s), which must stay reachable through it or through a more specific route", text, name, addr)
				warnings = append(warnings, p)
			}
		}
	}
	return problems, warnings
}

func routesOf(s *cluster.ServiceSpec) (routes []string) {
	if s != nil {
		for _, v := range s.VIPs {
			routes = append(routes, v.Routes...)
		}
	}
	return routes
}

// divertedMember returns a member that a route to a prefix may divert. certain says that the route takes precedence over the member's attached subnet.
func divertedMember(members []state.Member, to netip.Prefix, attached []netip.Prefix) (name string, addr netip.Addr, certain bool) {
	for _, m := range members {
		for _, text := range m.Addrs {
			at, err := netip.ParseAddrPort(text)
			if err != nil || m.Removed || !to.Contains(at.Addr()) {
				continue
			}
			bits := -1
			for _, subnet := range attached {
				if subnet.Contains(at.Addr()) {
					bits = max(bits, subnet.Bits())
				}
			}
			if bits < 0 {
				name, addr = m.Name, at.Addr()
			} else if to.Bits() >= bits {
				return m.Name, at.Addr(), true
			}
		}
	}
	return name, addr, false
}

// attachedSubnets lists the subnets of this node's interfaces.
func attachedSubnets() (subnets []netip.Prefix) {
	addrs, _ := net.InterfaceAddrs() // without them, a refusal becomes a warning
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			subnets = append(subnets, p.Masked())
		}
	}
	return subnets
}
