package survey

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

var show, expect = daemontest.Show, daemontest.Expect

// sharedService runs on a at paris, and has replicas on x and y at lyon.
func sharedService(name string) *snapshot.Shared {
	return &snapshot.Shared{SiteService: api.SiteService{Name: name, State: api.SiteHere, Holder: "paris", Other: "lyon", Active: "a", Term: 2},
		Peer: "lyon", SpareNodes: []string{"x", "y"}, InSync: []string{"a"},
		Spec: &cluster.ServiceSpec{Volumes: make([]cluster.VolumeSpec, 1)}}
}

// viewsOf has a and y at sequence 9, and x at 5.
func viewsOf(services ...string) Views {
	views := Views{"a": {Site: "paris"}, "x": {Site: "lyon"}, "y": {Site: "lyon"}}
	for node, seq := range map[string]uint64{"a": 9, "x": 5, "y": 9} {
		for _, name := range services {
			views[node].Copies = append(views[node].Copies, api.SiteCopy{Service: name, Node: node, State: "follows", Position: api.Position{Sequence: seq}})
		}
	}
	return views
}

func TestAReplicaLosesNothingOnlyWithProof(t *testing.T) {
	released := func(s *snapshot.Shared, v Views, there api.SiteService) {
		s.State, s.Active, there.Name = api.SiteAway, "", "db"
		v["a"].Services = []api.SiteService{{Name: "db", Lock: &api.SiteLock{Release: &api.SiteRelease{Term: 2, Last: api.Position{Sequence: 9}}}}}
		v["x"].Services, v["y"].Services = []api.SiteService{there}, []api.SiteService{there}
	}
	lyon := func(state string, term uint64, l api.SiteLock) func(*snapshot.Shared, Views) {
		return func(s *snapshot.Shared, v Views) { released(s, v, api.SiteService{State: state, Term: term, Lock: &l}) }
	}
	for name, c := range map[string]struct {
		change func(*snapshot.Shared, Views)
		proven bool
	}{
		"running":                           {func(*snapshot.Shared, Views) {}, false},
		"stopped":                           {func(s *snapshot.Shared, _ Views) { s.Active = "" }, true},
		"no volumes":                        {func(_ *snapshot.Shared, v Views) { v["y"].Copies[0].NoVolumes = true }, true},
		"released and never served":         {lyon(api.SiteHere, 3, api.SiteLock{Quorum: true, NeverServed: true}), true},
		"released and served":               {lyon(api.SiteHere, 3, api.SiteLock{Quorum: true}), false},
		"released and not accepted":         {lyon(api.SiteAway, 2, api.SiteLock{Quorum: true}), true},
		"released to a site without quorum": {lyon(api.SiteAway, 2, api.SiteLock{}), false},
	} {
		s, v := sharedService("db"), viewsOf("db")
		c.change(s, v)
		loses := func(node string) bool {
			return !v.LossOf(s, &v[node].Copies[0], time.Time{}, time.Time{}, SiteClock{}).None()
		}
		if loses("y") == c.proven || !loses("x") || v.Best(s, v.UsableSpares(s)).Node != "y" {
			t.Errorf("%s: x may lose data: %v, y: %v", name, loses("x"), loses("y"))
		}
	}
}

func TestTheLossGrowsWithTheTimeSinceTheSurvey(t *testing.T) {
	asked := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	k, now := &api.SiteCopy{AgeMs: api.Ms(time.Second)}, asked.Add(2*time.Second)
	expect(t, PossibleLoss(k, asked, now, SiteClock{true, time.Hour}).Text, "the last 3.1s",
		"12:59:58.9 UTC (by that site's clock)")
	expect(t, PossibleLoss(k, asked, now, SiteClock{}).Text, "11:59:58.9 UTC (by this site's clock")
	k.AgeMs = api.NotKnown
	expect(t, PossibleLoss(k, asked, now, SiteClock{}).Text, "any write")
}

func TestSparesCombineTheReportsOfBothEnds(t *testing.T) {
	s, v := sharedService("db"), viewsOf("db")
	v["a"].Copies = append(v["a"].Copies, api.SiteCopy{Service: "db", Node: "x", State: "behind", LagOps: 4})
	v["y"].Copies[0].Unable = "drained"
	expect(t, show(v.UsableSpares(s)), "Node:x State:behind LagOps:4", "!Node:y")
	expect(t, show(v.UsableAt("lyon", "db")), "Node:x", "!Node:y", "!Node:a")
	expect(t, show(v.Best(s, nil)), "nil")
}

func TestAnUnknownLagNamesItsCause(t *testing.T) {
	held := api.SiteCopy{AgeMs: api.NotKnown, Why: "its data is unrelated"}
	if r := PossibleLoss(&held, time.Now(), time.Now(), SiteClock{}); !strings.Contains(r.Text, held.Why) {
		t.Errorf("the risk is %q", r.Text)
	}
}
