package specs

import (
	"net/netip"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

func TestARouteMayNotDivertTheTrafficBetweenMembers(t *testing.T) {
	st := &state.State{Members: []state.Member{{Name: "b", Addrs: []string{"10.0.0.12:7400"}}, {Name: "w", Addrs: []string{"192.0.2.9:7400"}}}}
	for route, want := range map[string][2]int{
		"10.0.0.0/24 via 10.1.0.1":          {1, 0},
		"blackhole 10.0.0.12/32":            {1, 0},
		"10.0.0.0/8 via 10.1.0.1":           {0, 0}, // the attached subnet is more specific
		"10.0.0.0/24 via 10.1.0.1 table 10": {0, 0},
		"default via 10.1.0.1":              {0, 1},
	} {
		next := &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "gateway", VIPs: []cluster.VIPSpec{{Routes: []string{route}}}}}}
		problems, warnings := checkRoutes(st, next, []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")})
		if got := [2]int{len(problems), len(warnings)}; got != want {
			t.Errorf("%s: refused %v, warnings %v", route, problems, warnings)
		}
	}
}
