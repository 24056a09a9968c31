package sites

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// downService is db in term 1, which paris has released to lyon at operation 100. c does not answer.
type downService struct {
	lyon, paris api.SiteService
	last        map[string]uint64 // the last operation of each usable replica; 0: the replica is not usable
}

func newDownService() *downService {
	released := &api.SiteRelease{Last: api.Position{Sequence: 100}}
	return &downService{last: map[string]uint64{"a": 100, "b": 100, "d": 90},
		lyon:  api.SiteService{Name: "db", State: api.SiteHere, Holder: "lyon", Other: "paris", Term: 1, Lock: &api.SiteLock{Quorum: true, NeverServed: true}},
		paris: api.SiteService{Name: "db", State: api.SiteAway, Holder: "lyon", Other: "paris", Term: 1, Lock: &api.SiteLock{Quorum: true, Release: released}}}
}

// remedyAt is the remedy that a node of a site names, with the node that is to run it.
func (x *downService) remedyAt(site string) string {
	siteOf := map[string]string{"a": "paris", "b": "paris", "c": "lyon", "d": "lyon"}
	views, nodes := map[string]api.SiteService{"paris": x.paris, "lyon": x.lyon}, map[string][]string{"paris": {"a", "b"}, "lyon": {"c", "d"}}
	all := survey.Views{}
	for node, last := range x.last {
		k := api.SiteCopy{Service: "db", Node: node, Site: siteOf[node], Position: api.Position{Sequence: last}}
		if last == 0 {
			k.Unable = "its disk is lost"
		}
		all[node] = &api.SiteStatus{Site: k.Site, Services: []api.SiteService{views[k.Site]}, Copies: []api.SiteCopy{k}}
	}
	sv := &snapshot.Shared{SiteService: views[site], Spec: &cluster.ServiceSpec{}, Peer: map[string]string{"paris": "lyon", "lyon": "paris"}[site], SpareNodes: nodes[views[site].Other]}
	r := wayForward(all, sv)
	switch {
	case r == nil:
		return ""
	case r.CanLoseData:
		return r.Node + "# " + r.Line() + " (can lose)"
	}
	return r.Node + "# " + r.Line()
}

func TestBothSitesNameTheSameWayForward(t *testing.T) {
	const lossy = "a# hanode site switchover db --to paris --accept-loss (can lose)"
	served := func(x *downService) { x.lyon.Lock.NeverServed, x.lyon.Lock.LastActive = false, "c" }
	unheld := func(x *downService) {
		x.paris.Term, x.paris.Lock.Released = 0, true
		x.lyon = api.SiteService{Name: "db", State: api.SiteAway, Holder: "paris", Other: "lyon", Lock: &api.SiteLock{Quorum: true}}
	}
	for _, c := range []struct {
		what   string
		change func(*downService)
		want   string
	}{
		{"the heir died before it served", func(*downService) {}, "a# hanode site switchover db --to paris"},
		{"and the old site's first node is behind", func(x *downService) { x.last["a"] = 99 }, "b# hanode site switchover db --to paris"},
		{"and both of its nodes are", func(x *downService) { x.last["a"], x.last["b"] = 99, 99 }, lossy},
		{"the release is of an earlier term", func(x *downService) { x.lyon.Term = 3 }, lossy},
		{"the heir may have served", served, lossy},
		{"and its standby is newer than the old site", func(x *downService) { served(x); x.last["d"] = 110 }, "d# hanode force db --to d --accept-loss --i-have-verified-off=c (can lose)"},
		{"and its standby is in sync", func(x *downService) { served(x); x.lyon.Lock.Candidates = []string{"d"} }, ""},
		{"the active has lost its disk", func(x *downService) {
			served(x)
			x.last["c"], x.lyon.Lock.Candidates, x.lyon.Lock.LastActiveUp = 0, []string{"c"}, true
		}, lossy},
		{"the service was stopped", func(x *downService) { x.lyon.Lock.Resting = true }, ""},
		{"the holder has no quorum", func(x *downService) { x.lyon.Lock.Quorum = false }, ""},
		{"the heir died before it took the ticket", unheld, "a# hanode site failover db"},
		{"and its standby has everything", func(x *downService) { unheld(x); x.last["d"] = 100 }, "d# hanode site failover db"},
	} {
		x := newDownService()
		c.change(x)
		for _, site := range []string{"paris", "lyon"} {
			if got := x.remedyAt(site); got != c.want {
				t.Errorf("%s: %s names %q, want %q", c.what, site, got, c.want)
			}
		}
	}
}

func TestTheLossIsStatedAsASpanAndByTheClockOfTheLostSite(t *testing.T) {
	asked := time.Date(2026, 3, 4, 12, 10, 0, 0, time.UTC)
	k := &api.SiteCopy{From: "paris", AgeMs: api.Ms(2 * time.Second)}
	const want = "at most the last 3.1s of writes. Writes that paris acknowledged after Mar 4 11:59:57.9 UTC (by that site's clock)"
	r := survey.PossibleLoss(k, asked, asked.Add(time.Second), survey.SiteClock{Known: true, Least: -10 * time.Minute})
	if !strings.HasPrefix(r.Text, want) {
		t.Errorf("got %q", r.Text)
	}
	if r := survey.PossibleLoss(k, asked, asked, survey.SiteClock{}); !strings.Contains(r.Text, "the other site's clock is unknown") {
		t.Errorf("without a reading of that clock: %q", r.Text)
	}
	if r := survey.WithRegions(api.NoReplicaAffected, &cluster.ServiceSpec{Memories: make([]cluster.MemorySpec, 1)}); r.None() || !strings.Contains(r.Text, "memory regions") {
		t.Errorf("with a memory region: %+v", r)
	}
}

func TestASiteIsHeardByAnyNodeInEitherDirection(t *testing.T) {
	silent := &api.SiteStatus{Links: []api.SiteLink{{Site: "paris", HeardMs: api.Ms(time.Minute)}, {Site: "nice", HeardMs: 0}, {Site: "paris", HeardMs: api.NotKnown}}}
	for what, neighbour := range map[string]*api.SiteStatus{
		"paris calls d": {Links: []api.SiteLink{{Site: "paris", HeardMs: api.Ms(time.Second)}}},
		"d calls paris": {Services: []api.SiteService{{Holder: "paris", Lock: &api.SiteLock{PeerHeardMs: api.Ms(time.Second)}}}},
	} {
		if node, ago := lastHeard(survey.Views{"c": silent, "d": neighbour}, "paris"); node != "d" || ago != time.Second {
			t.Errorf("%s: heard by %q %v ago", what, node, ago)
		}
	}
}

func TestAcceptLossIsNamedOnANodeThatKnowsTheFlag(t *testing.T) {
	x := newDownService()
	x.lyon.Lock.NeverServed, x.lyon.Lock.LastActive, x.paris.Lock = false, "c", nil
	if got, want := x.remedyAt("lyon"), "d# hanode site switchover db --to paris --accept-loss (can lose)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
