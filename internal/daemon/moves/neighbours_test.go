package moves

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// d serves at lyon, and b is to take the service at paris. Each look is 3 s after the one before.
func TestAMoveWaitsForTheSecondCopyWhileThatGains(t *testing.T) {
	var (
		near    = api.SiteCopy{State: "follows"}
		gaining = api.SiteCopy{State: "behind", LineRate: 9, WriteRate: 1}
		losing  = api.SiteCopy{State: "behind", LineRate: 1, WriteRate: 9}
		undoing = api.SiteCopy{State: "resync", Fed: true}
		relayed = api.SiteCopy{State: "follows", Fed: true}
		stuck   = api.SiteCopy{State: "resync"}
		silent  = api.SiteCopy{}
	)
	type look struct {
		b, a       api.SiteCopy // as each sees itself
		seen, want string       // the state of a as d sees it; the node that is waited for
	}
	for name, looks := range map[string][]look{
		"both follow":    {{near, relayed, "follows", ""}},
		"a is off":       {{near, silent, "away", ""}},
		"a is only late": {{near, relayed, "behind", ""}},
		"a undoes its tail from b": {{near, undoing, "away", "a"}, {near, undoing, "away", "a"}, {near, undoing, "away", "a"},
			{near, relayed, "away", "a"}, {near, relayed, "follows", ""}},
		"a is stuck": {{near, stuck, "away", "a"}, {near, stuck, "away", "a"}, {near, stuck, "away", ""}},
		"a waits for b": {{gaining, stuck, "away", "a"}, {gaining, stuck, "away", "a"}, {gaining, stuck, "away", "a"},
			{near, stuck, "away", "a"}, {near, stuck, "away", ""}},
		"the line is too slow for b": {{losing, stuck, "away", "a"}, {losing, stuck, "away", "a"}, {losing, stuck, "away", ""}},
	} {
		db := &snapshot.Shared{SiteService: api.SiteService{Name: "db", Active: "d"}, Spec: &cluster.ServiceSpec{}, SpareNodes: []string{"a", "b"}}
		var w neighbourWait
		for i, l := range looks {
			l.a.Service, l.a.Node, l.b.Service, l.b.Node = "db", "a", "db", "b"
			all := survey.Views{"b": {Copies: []api.SiteCopy{l.b}}, "d": {Copies: []api.SiteCopy{l.b, {Service: "db", Node: "a", State: l.seen}}}}
			if l.a.State != "" {
				all["a"] = &api.SiteStatus{Copies: []api.SiteCopy{l.a}}
			}
			if got := w.awaited(all, db, "b", time.Unix(int64(1e9+3*i), 0)); got != l.want {
				t.Errorf("%s, look %d: waits for %q, want %q", name, i+1, got, l.want)
			}
		}
	}
}
