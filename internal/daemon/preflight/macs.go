package preflight

import (
	"fmt"
	"net/netip"
	"strconv"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
)

// macsAfter returns the virtual MAC that each VIP will have once next is applied.
func macsAfter(st *state.State, next *cluster.Spec) map[netip.Prefix]cluster.MAC {
	out := map[netip.Prefix]cluster.MAC{}
	for i := range next.Services {
		for j, mac := range st.MACsAfter(&next.Services[i]) {
			out[next.Services[i].VIPs[j].Prefix] = mac
		}
	}
	return out
}

// SharedMACs refuses an explicit MAC that another service has through mac = "virtual". The parser cannot know those addresses.
func SharedMACs(st *state.State, next *cluster.Spec) (out []spec.Problem) {
	type use struct {
		service string
		vip     *cluster.VIPSpec
	}
	macs, virtual := macsAfter(st, next), map[cluster.MAC][]use{}
	for i := range next.Services {
		s := &next.Services[i]
		for j := range s.VIPs {
			if v := &s.VIPs[j]; v.MAC == cluster.VirtualMAC {
				virtual[macs[v.Prefix]] = append(virtual[macs[v.Prefix]], use{s.Name, v})
			}
		}
	}
	for _, s := range next.Services {
		for _, v := range s.VIPs {
			for _, u := range virtual[v.ExplicitMAC()] {
				if u.service != s.Name && v.MayShareLAN(u.vip) {
					out = append(out, spec.Problem{Service: s.Name, Where: "vip " + strconv.Quote(v.Prefix.String()),
						What: fmt.Sprintf("%s is already the virtual MAC address of service %s", v.MAC, u.service), Remedy: `choose another address, or write mac = "virtual"`})
					break
				}
			}
		}
	}
	return out
}
