package sites

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/operate/desk"
)

// d serves at lyon, and b is to take the service at paris. Each look is 3 s after the one before.
func TestAMoveWaitsForTheSecondCopyWhileThatGains(t *testing.T) {
	type look struct {
		heir, own, fed string // the state of b; that of a as a sees it ("": a is silent), and as d does
		sequence       uint64 // of a
		want           string
	}
	for name, looks := range map[string][]look{
		"both follow":    {{"follows", "follows", "follows", 9, ""}},
		"a is off":       {{"follows", "", "away", 0, ""}},
		"a is only late": {{"follows", "behind", "behind", 5, ""}},
		"a undoes its tail from b": {{"follows", "resync", "away", 1, "a"}, {"follows", "resync", "away", 2, "a"}, {"follows", "resync", "away", 3, "a"},
			{"follows", "follows", "away", 9, "a"}, {"follows", "follows", "follows", 9, ""}},
		"a is stuck": {{"follows", "resync", "away", 1, "a"}, {"follows", "resync", "away", 1, "a"}, {"follows", "resync", "away", 1, ""}},
		"a waits for b": {{"behind", "away", "away", 1, "a"}, {"behind", "away", "away", 1, "a"}, {"behind", "away", "away", 1, "a"},
			{"follows", "away", "away", 1, "a"}, {"follows", "away", "away", 1, ""}},
	} {
		db := &desk.Shared{SiteService: api.SiteService{Name: "db", Active: "d"}, Spec: &cluster.ServiceSpec{}, SpareNodes: []string{"a", "b"}}
		var w neighbourWait
		for i, l := range looks {
			b := api.SiteCopy{Service: "db", Node: "b", State: l.heir}
			all := survey{"b": {Copies: []api.SiteCopy{b}}, "d": {Copies: []api.SiteCopy{b, {Service: "db", Node: "a", State: l.fed}}}}
			if l.own != "" {
				all["a"] = &api.SiteStatus{Copies: []api.SiteCopy{{Service: "db", Node: "a", State: l.own, Position: api.Position{Sequence: l.sequence}}}}
			}
			if got := w.awaited(all, db, "b", time.Unix(int64(1e9+3*i), 0)); got != l.want {
				t.Errorf("%s, look %d: waits for %q, want %q", name, i+1, got, l.want)
			}
		}
	}
}
