package status

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestAServiceWithTwoSites(t *testing.T) {
	when := daemontest.Cases(t, newSiteRig, func(r *rig) string { st := r.status(); return show(st.Services, st.Cluster.UnreachableSites) })
	when("here", nil, "Protection:protected", "Site:paris", "x at lyon is at most 100ms behind.}", "!{Name:lyon")
	when("lyon unreachable", func(r *rig) { r.siteDown = true },
		"Protection:degraded", "LocalProtection:protected", "[{Name:lyon LastSeen:")
	when("stopped", func(r *rig) { r.desire("stop"); r.siteDown = true }, "Protection:protected", "!Remote:")
	when("leaving", func(r *rig) { r.edit(func(s *state.Service) { s.Lock.Ticket.Phase = ticket.Leaving }) },
		"State:moving", "moving to site lyon")
	when("arrived", (*rig).arrive, "Reason:lyon handed db over")
	when("ticket unconfirmed", func(r *rig) { r.loseActive(); r.ticketWait = "waiting for lyon" }, "Note:waiting for lyon")
	when("lyon can take over", func(r *rig) {
		r.loseOnlyInSyncReplica()
		r.survey.Services[0].Remedy = &api.Remedy{Node: "x"}
	}, "Remedy:{Node:x}")
	when("lyon may have a newer replica", (*rig).loseOnlyInSyncReplica, "Protection:down", "!Remedy:")
	when("lyon cannot take over", func(r *rig) { r.loseOnlyInSyncReplica(); r.siteDown = true },
		"hanode force", "lyon cannot take over now")

	when("away", (*rig).away, "State:away", "Protection:protected", "Site:lyon", "OwnerState:active", "!Note:", "!InSync:")
	when("away and unreachable", func(r *rig) { r.away(); r.siteDown = true },
		"Note:Site lyon is unreachable", "[site-silent", "!OwnerState:")
	when("away and not accepted", func(r *rig) { r.away(); r.heldThere = false }, "lyon has not taken ownership")
	there := func(s api.Serving) func(*rig) { return func(r *rig) { r.away(); r.survey.Services[0].Serving = &s } }
	when("away without a report", there(api.Serving{}), "lyon has not reported whether it serves db")
	when("away and degraded", there(api.Serving{Node: "x", State: "active", Protection: api.Degraded, Reasons: []string{"paused"}}),
		"[site-degraded]", "x at lyon reports: active, paused")
	when("away and down", there(api.Serving{Node: "x", Quorum: true, State: api.StateFailed, Protection: api.Down}),
		"[site-down]", "OwnerState:failed")
	when("away without a quorum", there(api.Serving{Node: "x", State: api.StateFailed, Protection: api.Down}),
		"Protection:down", "[site-silent]", "!OwnerState:")
	when("the other site may have taken over", func(r *rig) {
		r.loseActive()
		r.siteDown, r.survey.Services[0].State = true, api.SiteUnconfirmed
	}, "IfActiveFails:unknown: may be running at lyon")
	when("away and stopped", there(api.Serving{State: api.StateStopped, Protection: api.Protected}), "stopped at lyon",
		"!Remote:")
}

// arrive records a site switchover to this site, and the start that followed it.
func (r *rig) arrive() {
	r.decide(state.Decision{Kind: "site-switchover", Sentence: "lyon handed db over"})
	r.recordMove(state.Decision{Kind: "start", To: "a", EpochTo: 1, Sentence: "first start"})
}

func TestARemoteReplicaSaysWhyItCannotTakeOver(t *testing.T) {
	half := &api.ResyncProgress{DoneBytes: 1, TotalBytes: 2}
	for want, replica := range map[string]api.SiteCopy{
		"at lyon cannot take over: drained.":               {NoVolumes: true, Unable: "drained"},
		"has no volumes to replicate":                      {NoVolumes: true},
		"resynchronized (50 % done). Its previous state":   {State: "resync", Progress: half},
		"is still being copied, and cannot":                {State: "resync", Fed: true, Unable: "empty"},
		"cannot take over: it is not ready":                {State: "unknown"},
		"not receiving writes, and cannot take over: full": {State: "away", Unable: "full"},
		"100ms behind and is not receiving writes: reset.": {State: "away", Why: "reset."},
		"lyon is not receiving writes.":                    {State: "away", AgeMs: api.NotKnown},
	} {
		e := healthySites()
		e.shared.LosesMemory, replica.Site = true, "lyon"
		expect(t, e.judgeReplica(&replica).Text, want, "Memory regions are not replicated to lyon")
	}
}

func TestWhatASiteReportsToTheOtherOne(t *testing.T) {
	when := daemontest.Cases(t, newSiteRig, func(r *rig) string { return show(r.reporter.ServingHere()) })
	when("healthy", func(r *rig) { r.ApplySpec(daemontest.TwoSiteDB + daemontest.Web) },
		"[db:{Node:a Quorum:true State:active Protection:protected}]")
	when("away", (*rig).away, "[]")
	when("held", func(r *rig) { r.loseActive(); r.desire("hold") },
		"Unblock:{Command:[hanode service clear db] Node:a Site:paris", "!Recover:")
	when("no quorum", func(r *rig) { r.Down("b", "w") },
		"Recover:{Command:[hanode recover --keep a", "Site:paris", "!Quorum:true")
}

func TestSitesAreSurveyedMoreOftenWhileAServiceIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSiteRig(t)
		watch := func(want int64) {
			t.Helper()
			if st := r.reporter.WatchSites(t.Context()); st == nil || r.surveys.Load() != want {
				t.Errorf("%v after %d surveys, want %d", st, r.surveys.Load(), want)
			}
		}
		watch(1)
		watch(1)
		time.Sleep(surveyPeriod(1))
		watch(2)
		r.survey.Services[0].Unheld = true
		watch(3)
	})
}

func TestANodeWithoutAQuorumCannotProveAnOutageToTheOtherSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		owner, other := newSiteRig(t), newSiteRig(t)
		owner.Grant("db", "b")
		owner.edit(func(s *state.Service) { s.Lock.Sticky = true })
		owner.Down("b", "w")
		other.away()
		other.survey.Services[0].Serving = owner.reporter.ServingHere()["db"]
		expect(t, show(other.status().Headline), "Level:crit", "unknown whether db is serving", "pinned to b", "!failed")
	})
}
