package survey

import (
	"fmt"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

// secondSite has services s0, s1, ... with the given loads. Node c has a capacity of 50, and d has 100 and the newer replicas.
func secondSite(loads ...int) Views {
	all := Views{}
	for n, node := range []string{"c", "d"} {
		v := &api.SiteStatus{Site: "lyon", Node: node, Host: &api.SiteHost{Capacity: 50 * (n + 1)}}
		for i, load := range loads {
			name := fmt.Sprint("s", i)
			v.Host.Away = append(v.Host.Away, api.SitePlacement{Name: name, Nodes: []string{"c", "d"}, Load: load})
			v.Services = append(v.Services, api.SiteService{Name: name, State: api.SiteAway, Holder: "paris"})
			v.Copies = append(v.Copies, api.SiteCopy{Service: name, Node: node, Position: api.Position{Sequence: uint64(n + 1)}})
		}
		all[node] = v
	}
	return all
}

func TestOnlyAServiceThatIsInTheWayGetsAnOlderReplica(t *testing.T) {
	all := secondSite(40, 90, 5, 0).Place()
	for i, node := range []string{"c", "d", "d", "d"} {
		if k := all.CopyOf(node, fmt.Sprint("s", i), node); !k.Planned || k.Unplaced != "" {
			t.Errorf("s%d is not placed on %s: %q", i, node, k.Unplaced)
		}
	}
}

func TestAManualServiceCannotDisplaceAnAutomaticOne(t *testing.T) {
	all := secondSite(60, 60)
	for _, v := range all {
		v.Host.Away[0].Priority, v.Services[1].Failover = 1, "automatic"
	}
	if k := all.Place()["d"].Copies; k[0].Unplaced == "" || k[1].Unplaced != "" {
		t.Errorf("manual: %q, automatic: %q", k[0].Unplaced, k[1].Unplaced)
	}
}

// Allocations stand in for time, which depends on the machine's load.
func TestPlacingOneServiceAloneDoesNotExamineAllReplicas(t *testing.T) {
	loads := make([]int, 500)
	for i := range loads {
		loads[i] = 60
	}
	all := secondSite(loads...)
	if n := testing.AllocsPerRun(1, func() { all.Place() }); n > 200_000 {
		t.Errorf("%v allocations", n)
	}
}
