package sites

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/tickets"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func declareOff(parties ...string) api.SiteMoveRequest {
	return api.SiteMoveRequest{Order: Alice, Service: "db", VerifiedOff: parties}
}

func conceding(released bool) api.SiteMoveRequest {
	return api.SiteMoveRequest{Order: Alice, Service: "db", ConcededTerm: ticket.Concession{Term: 2, Released: released}.Code("db", 7)}
}

// surveysAtMost limits how often b is asked for its view, which lists all services.
func surveysAtMost(t *testing.T, limit int64) Step {
	var surveys atomic.Int64
	return func(e *Env) {
		api.OpSiteStatus.BindQuiet(e.Node("b").Ops, func(context.Context, api.SiteQuery) (*api.SiteStatus, error) {
			if n := surveys.Add(1); n > limit {
				t.Errorf("b was surveyed %d times", n)
			}
			return &api.SiteStatus{Site: "paris"}, nil
		})
	}
}

func TestSiteFailover(t *testing.T) {
	try := suite(t, (*Handlers).SiteFailover, atLyon)
	r := declareOff("lyon")
	try("site lost", r, `step~potential data loss > call=take | take.Node=a | take.Basis.SiteOff | !take.Basis.ArbiterOff | !took
		take.Decision.Sentence~alice declared lyon powered off | take.Decision.Seen.Answers.a=50 | take.Decision.Steps.Us=60000000
		Text~active on a at paris*at most the last 1.1s*clock is unknown`, SiteLost)
	try("plan", moveDB(Plan), `Plan.VerifiedOff=lyon > Plan.VerifiedOff=arbiter | Plan.Warnings~last had contact*; the arbiter | !take`,
		SiteLost, silentArbiter)
	try("arbiter lost too", declareOff("lyon", "arbiter"), `take.Basis.ArbiterOff`, SiteLost, silentArbiter)
	try("neither site owns it", declareOff(), `take.Decision.Sentence~neither site owned | !take.Basis`, releasedByLyon)
	try("divided group", api.SiteMoveRequest{Service: "shop", VerifiedOff: r.VerifiedOff},
		`take.Decision.Kind=site-failover > take.Decision.Kind=site-claim`,
		ticketOfDB(func(r *ticket.Record) { r.Phase = ticket.Here }), shop, Away("db"), SiteLost)
	try("ticket", r, `refused~injected`, SiteLost, Fail("take"))
	try("the log does not answer", r, `timeout~is unknown`, SiteLost, FailWith("take", tickets.ErrUnconfirmed))

	all, both := api.SiteMoveRequest{All: true, VerifiedOff: r.VerifiedOff}, All(withWeb("", ""), Away("web"), SiteLost)
	try("all", all, `Text~db is active*. web is active | Decisions > Decisions | Lost.Unknown | step~starting web`, both)
	try("all share the check that the site is off", all, `call=take`, both, surveysAtMost(t, 2))
	try("one of all fails", all, `refused~no data yet*web is active`, both,
		ownReplica(func(s *data.Standing) { s.WhyNot = "no data yet" }))
}

func TestSiteFailoverIsRefused(t *testing.T) {
	try := suite(t, (*Handlers).SiteFailover)
	r := declareOff("lyon")
	try("no quorum", r, `no-quorum`, atLyon, Down("b", "w"))
	try("at the wrong site", api.SiteMoveRequest{Service: "db", To: "lyon"}, `refused~must run at the site`, atLyon)
	try("wrong name", declareOff("nice"), `not-found~other site of db is lyon`, atLyon)
	try("conceded term", conceding(false), `usage~only be used with site claim`, atLyon)
	try("not declared", declareOff(), `refused~not confirmed that lyon | !take`, atLyon, SiteLost)
	try("reachable", r, `refused~x is reachable`, atLyon)
	try("newer replica", r, `refused~x at lyon has writes`, atLyon, releasedByLyon, xIsNewer)
	try("unconfirmed", r, `refused~site claim db`, atParis, unconfirmed)
	try("nothing to do", r, `Text~already at paris`, atParis)
}

func TestASiteThatSendsHeartbeatsIsNotOff(t *testing.T) {
	try := suite(t, (*Handlers).SiteFailover, atLyon)
	r := declareOff("lyon")
	try("to this node", r, `refused~a received a message`, heartbeatsEnd(time.Hour))
	try("to another node", r, `refused~b received a message`, SiteLost,
		Peer("b", api.OpSiteStatus, &api.SiteStatus{Site: "paris", Links: []api.SiteLink{{Site: "lyon"}}}))
	try("only those in flight", r, `call=take | took=2.501s`, heartbeatsEnd(inFlight/2))
	try("interrupted", r, `refused~received a message`, heartbeatsEnd(0), Timeout(inFlight/2))
}

func TestSiteClaim(t *testing.T) {
	try := suite(t, (*Handlers).SiteClaim, unconfirmed)
	r, alone := declareOff("lyon"), All(atParis, SiteLost)
	try("declared", r, `claim.Basis.SiteOff | claim.Decision.Lost~unless lyon has run`, alone)
	try("plan", moveDB(Plan), `Plan.VerifiedOff=lyon | !claim`, alone)
	try("not declared", declareOff(), `refused~not confirmed`, alone)
	inRun := func(run ticket.RunID) Step { return func(e *Env) { e.Tickets.State.Claimant.Run = run } }
	inTerm2, plan := ticketOfDB(func(r *ticket.Record) { r.Term = 2 }), conceding(false)
	plan.Plan = true
	try("a plan with the code of an earlier run", plan, `refused~outdated`, alone, inTerm2, inRun(8))
	try("a plan with the code of another term", plan, `refused~outdated`, alone, inRun(7))
	try("conceded", conceding(false), `claim.Basis.Conceded.Term=2 | claim.Decision.Lost~cannot be compared | claim.Decision.Sentence~had conceded`, alone, inTerm2, inRun(7))
	try("the release has not arrived", conceding(true), `take.Basis.Conceded.Term=2 | !take.Basis.SiteOff`, atLyon, SiteLost, inRun(7))
	try("mistyped", api.SiteMoveRequest{Service: "db", ConcededTerm: "2"}, `refused~mistyped`, alone)
	try("reachable", r, `refused~x is reachable`, atParis)
	try("not owned", r, `refused~lyon owns`, atLyon, SiteLost)
}

func TestAnAutomaticFailoverNeedsAKnownLag(t *testing.T) {
	try := Suite(t, linkedToLyon, func(e *Env, service string) ([]tickets.Candidate, error) {
		b := handlers(e)
		b.ReportReplicas(e.Ctx)
		e.Note("reported", true)
		all, whyNot := b.Candidates(e.Ctx, []string{service})
		e.Note("why", whyNot)
		return all, nil
	})
	try("known", "db", `Node=a | Age=1.001s | core.Age=1s > reported`, atLyon, automaticDB)
	try("unknown", "db", `why~lag of a is unknown | !Node`, atLyon, ownReplica(func(s *data.Standing) { s.AgeKnown = false }))
	try("owned here", "db", `why~no other site | !core`, atParis, automaticDB)
}

func TestTheLossOfAnImageIncludesItsCache(t *testing.T) {
	image := All(sharedDB("volume \"data\" {\npath = \"/srv/db\"\nmode = \"async\"\nlayout = \"image\"\nsize = \"64MiB\"\n}"), Away("db"), replicating, SiteLost)
	suite(t, (*Handlers).SiteFailover)("plan", moveDB(Plan), `Plan.Risk.Text~about the last 41 | Plan.Risk.Text~not fsynced`, image)
	query(t, (*Handlers).SiteStatus)("status", everywhere, `Services.Notes~estimated 40s`, image)
}
