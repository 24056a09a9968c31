package sites

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/site"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func moveDB(o api.Order) api.SiteMoveRequest { return api.SiteMoveRequest{Order: o, Service: "db"} }

var missingOnX = onX(func(s *api.SiteService, _ *api.SiteCopy) { s.Setup.Missing = []string{"no program"} })

func TestASiteCommandNamesServicesWithTwoSites(t *testing.T) {
	try := suite(t, (*Handlers).SiteSwitchover, Spec(Block("db", "a b")))
	try("stale plan", moveDB(Stale), `moved`)
	try("no service", api.SiteMoveRequest{}, `usage~either one service or --all`)
	try("all without a target", api.SiteMoveRequest{All: true}, `usage~requires --to`)
	try("unknown service", api.SiteMoveRequest{Service: "nope"}, `not-found~no service nope`)
	try("one site", moveDB(Alice), `not-found~db has no second site`)
	try("none has two", api.SiteMoveRequest{All: true, To: "lyon"}, `not-found~no service has`)
	try("unknown site", api.SiteMoveRequest{Service: "db", To: "nice"}, `not-found~choose paris or lyon`, atParis)
}

func TestASiteMoveReachesTheActiveNode(t *testing.T) {
	try := suite(t, (*Handlers).SiteSwitchover, atParis)
	r, onB := moveDB(Alice), Grant("db", "b")
	try("forwarded", r, `b.To=lyon`, onB, Peer("b", api.OpSiteSwitchover, &api.Outcome{}))
	try("forwarded only once", moveDB(Forwarded), `refused~just moved to b`, onB)
	try("moving", r, `refused~already in progress`, ticketOfDB(func(r *ticket.Record) { r.Phase = ticket.Leaving }))
	try("unconfirmed", r, `refused~waiting for lyon`, unconfirmed)
	try("divided group", r, `refused~each site owns some`, shop, Away("web"))
	try = suite(t, (*Handlers).SiteFailback, atParis)
	try("already at home", r, `Text=db is already at paris`)
	try("plan at home", moveDB(Plan), `Plan.Order=db is already at paris`)
}

func TestASiteMoveIsCheckedBeforeTheServiceStops(t *testing.T) {
	for name, given := range map[string]Step{"service": sharedDB(), "group": All(shop, Grant("web", "b"))} {
		t.Run(name, func(t *testing.T) {
			try := suite(t, (*Handlers).SiteSwitchover, given, ActiveHere("db"), replicating)
			r := moveDB(Alice)
			try("passes", r, `refused~has reached the ticket | call=lyon site-expect x > call~verify | site-status.Fresh | !step~warning`)
			try("unreachable", r, `refused~lyon is unreachable`, SiteLost, Timeout(time.Second/20))
			try("old spec", r, `refused~injected`, Fail("lyon site-expect"))
			try("missing program", r, `refused~on x, no program`, missingOnX)
			try("verification", r, `failed~injected`, Fail("verify"))
			try("not compared", moveDB(Plan), `step~warning:*lyon did not report`,
				onX(func(s *api.SiteService, _ *api.SiteCopy) { s.Setup = nil }))
		})
	}
}

func TestThePlanOfASiteMove(t *testing.T) {
	try := suite(t, (*Handlers).SiteSwitchover)
	const step = "Plan.Steps.Text~"
	r := moveDB(Plan)
	measured := All(sharedDB(Volume, Check), Sleep(time.Second),
		Decided(state.Decision{Kind: "site-switchover", Service: "db", OutageMs: 3000}))
	behind := onX(func(_ *api.SiteService, k *api.SiteCopy) {
		k.AgeMs, k.LagBytes, k.LineRate, k.Why = api.Ms(time.Minute), 1000, 100, "slow link"
	})
	try("running", r, step+`send the > `+step+`last write durable | Plan.ExpectedMs=13s | Plan.OutageMs=3s | Plan.Base
		Plan.Warnings=slow link > Plan.Warnings~checkpoint > Plan.Warnings~verify`, atParis, measured, behind)
	try("no volumes", r, step+`stop db gracefully | Plan.Steps.Of=3 | Plan.Forecasts`, sharedDB(), ActiveHere("db"), replicating)
	try("not running", r, step+`make sure that db is stopped | !Plan.Forecasts`, sharedDB(), replicating, NotSetUp)
	try("group", r, `Plan.Steps.Text=stop web gracefully > `+step+`stop db gracefully, and make > `+step+`start db from its replica
		Plan.Steps.Text=start web | Plan.Warnings=db: slow link | Plan.Forecasts.Service=web`, shop, ActiveHere("db"),
		Grant("web", "b"), replicating, behind)
	try("members that must be apart", r, `refused~must not share a node`,
		withWeb(`group = "shop"`, `apart = ["db"]`), ActiveHere("db"), replicating)
	try("all", api.SiteMoveRequest{Order: Plan, All: true, To: "lyon"}, `Plan.Order~of db*; *of web | Plan.Steps.Of=8`,
		withWeb("", ""), ActiveHere("db"), replicating)
}

func TestASiteMoveIsPassedToTheOwningSite(t *testing.T) {
	try := suite(t, (*Handlers).SiteSwitchover, atLyon, Reply(callMove, moves.RemoteOutcome{Out: &api.Outcome{Decision: "D-3"}}))
	r := moveDB(Alice)
	try("done", r, `step=asking lyon to hand over db > step=stopping | site-move.Request.To=paris | Decision=D-77 | took=1.5s`,
		On("lyon site-move x", Sleep(1500*time.Millisecond)), Reply(callMoveSteps, []api.Step{{Text: "stopping"}}))
	try("the last steps precede the result", r, `step=stopping | took=2s`, On("lyon site-move x", Sleep(1500*time.Millisecond)),
		On("lyon site-move-steps", Sleep(time.Second)), Reply(callMoveSteps, []api.Step{{Text: "stopping"}}))
	try("unreachable", r, `unreachable~site failover db --plan`, SiteLost)
	try("refused", r, `refused~injected`, Fail("lyon site-move"))
	try("failed", r, `timeout~too slow`, Reply(callMove, moves.RemoteOutcome{Err: api.Errorf(api.CodeTimeout, "too slow")}))
	r.AcceptLoss = true
	try("older version", r, `refused~x at lyon runs an older version`,
		onX(func(s *api.SiteService, _ *api.SiteCopy) { s.Lock = nil }))
}

func TestAMoveForTheOtherSiteEndsWhenNobodyFollowsIt(t *testing.T) {
	try := Suite(t, linkedToLyon, func(e *Env, service string) (moves.RemoteOutcome, error) {
		b := handlers(e)
		fetch := func(*Env) {
			steps, err := b.stepsFor(e.Ctx, fromX, "id")
			e.Note("fetched", steps)
			e.Note("ended", err != nil)
		}
		api.OpSiteSwitchover.Bind(e.Node("b").Ops,
			func(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
				p(api.Step{Text: "moving for " + r.Who})
				<-ctx.Done()
				return nil, ctx.Err()
			})
		After(10*time.Second, fetch)(e)
		defer fetch(e)
		return b.moveFor(e.Ctx, fromX, farMove{"switchover", api.SiteMoveRequest{Order: Alice, Service: service, To: "lyon"}, "id"})
	})
	try("abandoned", "db", `fetched.Text=moving for alice at lyon > ended | took=25s | Err`, atParis, Grant("db", "b"))
	try("not shared", "nope", `failed~does not share`)
	try("not owned", "db", `failed~neither site`, atLyon)
}

func TestTheHeirWaitsForTheLatestSpec(t *testing.T) {
	try := query(t, func(b *Handlers, ctx context.Context, text string) (any, error) {
		return b.expect(ctx, fromX, site.Block{Service: "db", Text: spec.Blocks(text)["db"]})
	}, sharedDB())
	try("arrives", Block("db", "a b", Check, Remote), `took=1s`, After(time.Second, sharedDB(Check)))
	try("does not arrive", Block("db", "a b", Check, Remote), `failed~has not received the latest spec`)
}

func TestTheSpecOfARestoredSiteIsNotAwaited(t *testing.T) {
	try := query(t, func(b *Handlers, ctx context.Context, restored []string) (any, error) {
		return b.expect(ctx, site.Caller{Site: "lyon", RolledBack: restored}, site.Block{Service: "db", Text: "an older spec"})
	})
	try("restored", []string{"db"}, `!failed`, atLyon)
	try("another service", []string{"web"}, `failed~has not received the latest spec`, atLyon)
}
