package status

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// healthySites is db at paris, with a current replica on c at lyon, as paris sees it.
func healthySites() *bothSites {
	return &bothSites{
		shared: &snapshot.Shared{SiteService: api.SiteService{Name: "db", State: api.SiteHere, Holder: "paris", Other: "lyon"}, Peer: "lyon",
			Spec: &cluster.ServiceSpec{MaxLoss: 5 * time.Second}, Remote: cluster.RemoteSpec{Site: "lyon"}, SpareNodes: []string{"c"}},
		service:  &api.SiteService{Name: "db", Serving: &api.Serving{Node: "a", State: api.StateActive, Protection: api.Protected}},
		replicas: []api.SiteCopy{{Site: "lyon", Node: "c", State: "follows", AgeMs: api.Ms(time.Second), MaxLagMs: api.Ms(30 * time.Second)}},
	}
}

func TestAServiceIsProtectedOnlyWithAUsableRemoteReplica(t *testing.T) {
	for _, x := range []struct {
		name, want string
		change     func(*bothSites, *api.SiteCopy)
	}{
		{"current", api.RemoteInSync, func(*bothSites, *api.SiteCopy) {}},
		{"within max_lag", api.RemoteInSync, func(_ *bothSites, k *api.SiteCopy) { k.State, k.AgeMs = "behind", api.Ms(9*time.Second) }},
		{"one of two is current", api.RemoteInSync, func(e *bothSites, _ *api.SiteCopy) {
			e.replicas = append([]api.SiteCopy{{Node: "d", Silent: true}}, e.replicas...)
		}},
		{"no node", api.ReasonRemoteMissing, func(e *bothSites, _ *api.SiteCopy) { e.shared.SpareNodes = nil }},
		{"silent since the survey", api.ReasonRemoteUnreachable, func(e *bothSites, _ *api.SiteCopy) { e.silent = true }},
		{"its node is silent", api.ReasonRemoteUnreachable, func(_ *bothSites, k *api.SiteCopy) { k.Silent = true }},
		{"no survey", api.ReasonRemoteUnknown, func(e *bothSites, _ *api.SiteCopy) { e.service, e.replicas = nil, nil }},
		{"first copy", api.ReasonRemoteResync, func(_ *bothSites, k *api.SiteCopy) { k.State, k.Fed, k.Unable = "resync", true, "not consistent" }},
		{"promotable repair", api.ReasonRemoteResync, func(_ *bothSites, k *api.SiteCopy) { k.State, k.Fed = "resync", true }},
		{"disconnected", api.ReasonRemoteBehind, func(_ *bothSites, k *api.SiteCopy) { k.State = "away" }},
		{"unknown lag", api.ReasonRemoteBehind, func(_ *bothSites, k *api.SiteCopy) { k.AgeMs = api.NotKnown }},
		{"beyond max_lag", api.ReasonRemoteBehind, func(_ *bothSites, k *api.SiteCopy) { k.AgeMs = api.Ms(31 * time.Second) }},
		{"beyond max_loss", api.ReasonRemoteBehind, func(e *bothSites, k *api.SiteCopy) {
			e.shared.Spec.SiteFailover, k.AgeMs = "automatic", api.Ms(9*time.Second)
		}},
		{"drained", api.ReasonRemoteUnable, func(_ *bothSites, k *api.SiteCopy) { k.Unable = "it is drained" }},
		{"another uid", api.ReasonRemoteDiffers, func(e *bothSites, _ *api.SiteCopy) { e.service.Differences = []string{"postgres differs"} }},
		{"older version", api.ReasonRemoteUnknown, func(e *bothSites, _ *api.SiteCopy) { e.service.NotCompared = []string{"lyon"} }},
	} {
		e, v := healthySites(), api.Service{Name: "db", State: api.StateActive, Protection: api.Protected, Site: "paris"}
		x.change(e, &e.replicas[0])
		e.cover(&v)
		good := x.want == api.RemoteInSync
		if v.Remote.State != x.want || (v.Protection == api.Protected) != good || slices.Contains(v.ProtectionReasons, x.want) == good || !strings.Contains(v.Remote.Text, "lyon") {
			t.Errorf("%s: %s %v %+v, want %s", x.name, v.Protection, v.ProtectionReasons, v.Remote, x.want)
		}
		if reached(&v, api.WaitProtected) != good || reached(&v, api.WaitRemoteInSync) != good {
			t.Errorf("%s: a wait for the second site ends: %v", x.name, !good)
		}
		if !reached(&v, api.WaitLocallyProtected) || !reached(&v, api.WaitInSync) || len(v.ReasonsWithinSite()) > 0 {
			t.Errorf("%s: the second site affects the local protection: %+v", x.name, v)
		}
	}
}

func TestAServiceThatIsAwayIsProtectedOnlyIfItsSiteSaysSo(t *testing.T) {
	for _, x := range []struct {
		name, want string
		change     func(*bothSites)
	}{
		{"served", api.Protected, func(*bothSites) {}},
		{"silent", api.Degraded, func(e *bothSites) { e.silent = true }},
		{"held, without a report", api.Degraded, func(e *bothSites) { e.service.Serving = nil }},
		{"no survey", api.Degraded, func(e *bothSites) { e.service, e.replicas = nil, nil }},
		{"no standby there", api.Degraded, func(e *bothSites) { e.service.Serving.Protection = api.Degraded }},
		{"held, and down", api.Down, func(e *bothSites) { e.service.Serving.Protection = api.Down }},
		{"not held", api.Down, func(e *bothSites) { e.heldThere, e.service.Unheld, e.service.Serving = false, true, nil }},
	} {
		e, v := healthySites(), api.Service{Name: "db", State: api.StateAway, Protection: api.Degraded, Site: "paris"}
		e.shared.State, e.shared.Peer, e.heldThere = api.SiteAway, "paris", true
		x.change(e)
		if e.cover(&v); v.Protection != x.want || reached(&v, api.WaitProtected) != (x.want == api.Protected) {
			t.Errorf("%s: %+v, want %s", x.name, v, x.want)
		}
	}
}

func TestTheLagIncludesTheAgeOfTheSurvey(t *testing.T) {
	e := healthySites()
	e.age = 4 * time.Second
	if lag := e.judgeRemote().LagMs.D(); lag != 5*time.Second {
		t.Errorf("the lag is %v, want 5s", lag)
	}
}

func TestStatusDoesNotWaitForASurveyThatHangs(t *testing.T) {
	release, calls := make(chan struct{}), 0
	c := &surveyCache{survey: func(context.Context) *api.SiteStatus {
		calls++
		<-release
		return &api.SiteStatus{Node: "a"}
	}}
	first := c.start()
	first.await(t.Context(), time.Millisecond)
	if st, _ := c.current(time.Now()); st != nil || c.start() != first {
		t.Fatalf("a survey that hangs has the result %+v, or was started twice", st)
	}
	close(release)
	c.refresh(t.Context())
	if st, _ := c.current(time.Now()); st == nil || calls != 2 {
		t.Errorf("after a refresh: %+v from %d surveys; want a result from a second one", st, calls)
	}
	if st, _ := c.current(time.Now().Add(time.Minute)); st != nil {
		t.Error("a survey that is a minute old counts as evidence")
	}
}

// oneShared is a cluster that shares one service with a site that is reachable.
type oneShared struct {
	snapshot.Source
	service api.SiteService
}

func (o oneShared) Shared() []snapshot.Shared { return []snapshot.Shared{{SiteService: o.service}} }
func (oneShared) Visit(string) site.Visit     { return site.Visit{Heard: time.Now(), Told: new(site.Told)} }

func TestASurveyFromBeforeASiteMoveIsNoEvidence(t *testing.T) {
	for _, c := range []struct {
		holder string
		term   uint64
		used   bool
	}{{"paris", 3, true}, {"paris", 1, false}, {"lyon", 3, false}} {
		synctest.Test(t, func(t *testing.T) {
			now := oneShared{service: api.SiteService{Name: "db", Holder: "paris", Term: 3}}
			r := &Reporter{Deps: Deps{Cluster: now, Sites: now}}
			r.SurveySitesWith(func(context.Context) *api.SiteStatus {
				return &api.SiteStatus{Services: []api.SiteService{{Name: "db", Holder: c.holder, Term: c.term}},
					Copies: []api.SiteCopy{{Service: "db"}}}
			})
			r.surveys.refresh(t.Context())
			if e := r.sitesOf()["db"]; (e.service != nil) != c.used || (len(e.replicas) > 0) != c.used {
				t.Errorf("survey of %s in term %d: %+v", c.holder, c.term, e)
			}
		})
	}
}
