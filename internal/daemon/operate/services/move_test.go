package services

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication/loss"
)

func moveTo(o api.Order, node string) api.MoveRequest {
	return api.MoveRequest{Order: o, Service: "db", To: node}
}

func TestSwitchoverRunsOnTheActiveNode(t *testing.T) {
	try := suite(t, (*Handlers).Switchover, db())
	r, answer := moveTo(Alice, ""), Peer("b", api.OpSwitchover, &api.Outcome{Text: "moved by b"})
	try("here", r, `call=verify [{db a b}] > call=move db to b switchover | Text=db is active on b, epoch 2`, onA)
	try("forwarded", r, `Text=moved by b | !call~verify`, onB, answer)
	try("only the active node judges", r, `Text=moved by b`, onB, answer, Held("db"))
	try("forwarded only once", moveTo(Forwarded, ""), `failed~db is not active on a`, onB)
	try("unreachable", r, `unreachable~no route`, onB, Down("b"))
	try("powered off during the move", r, `step~b was fenced | To=a`, fenced, onB, answer,
		FailWith("b switchover", api.Errorf(api.CodeUnreachable, "connection lost")),
		After(time.Second, Moved("db", "a"), Edit(func(st *state.State) { st.MemberByName("b").Fencing.OffAt = 1 })))
	r.SkipVerify = true
	try("skip-verify", r, `b.SkipVerify`, onB, answer)
	try("skip-verify on an older node", r, `b.Service | !b.SkipVerify`, onB, answer,
		Edit(func(st *state.State) { st.MemberByName("b").Level = cluster.LevelSites }))
}

func TestSwitchoverReportsWhyItFailed(t *testing.T) {
	try := suite(t, (*Handlers).Switchover, db())
	r := moveTo(Alice, "b")
	try("unknown service", api.MoveRequest{Service: "nope"}, `not-found~no service`)
	try("unknown node", moveTo(Alice, "w"), `not-found~choose one of a, b`, onA)
	try("stale plan", moveTo(Stale, ""), `moved`, onA)
	try("other site", r, `refused~lyon owns`, atLyon)
	try("stopped", r, `refused~is stopped`, onA, Stopped("db"))
	try("never started", r, `refused~no active node`)
	try("verification", r, `failed~injected | !call~move`, onA, Fail("verify"))
	try("changed target", r, `refused~b cannot use its replica: changed | !call~move`, onA, Inventory("b 1"),
		EditInventory("b", func(r *loss.Replica) { r.Distrusted = "changed" }))
	try("core", r, `failed~injected*hanode explain db`, onA, Fail("move"))
	try("deadline", r, `timeout~the move of db has not finished`, onA, FailWith("move", context.DeadlineExceeded))
}

func TestThePlanOfASwitchover(t *testing.T) {
	try := suite(t, (*Handlers).Switchover, db(), onA)
	r := moveTo(Plan, "")
	try("plain", r, `Plan.Order=switchover of db, a to b | Plan.Risk.Text=risk of [{db a b}] | Plan.Base | !call~move
		Plan.Warnings~verify warning | !Plan.Warnings > Plan.Warnings | Plan.OutageMs=unknown`)
	try("measured", r, `Plan.OutageMs=2s | Plan.Steps.TookMs=100ms > Plan.Steps.TookMs=1.8s`, measured)
	try("fenced", r, `Plan.Warnings~a is powered off if`, fenced, onA)
	try("hot standby not ready", r, `Plan.Warnings~hot standby on b is not ready`,
		db("process \"main\" {\nstart = [\"/bin/server\"]\nstandby = \"hot\"\n}"),
		Report("db", "b", func(r *decide.Report) { r.Ready = false }))
	try("verification", r, `failed~injected`, Fail("verify"))
	try("no quorum", r, `no-quorum`, noQuorum)
}

func TestFailback(t *testing.T) {
	try := suite(t, (*Handlers).Failback, Spec(Block("db", "b a"), Block("web", "b a"), Block("dns", "b a", Everywhere)),
		onA, Grant("web", "a"))
	all, planAll := api.MoveRequest{Order: Alice, All: true}, api.MoveRequest{Order: Plan, All: true}
	try("one", moveTo(Alice, ""), `call=move db to b failback | !call~web | Decisions`)
	try("all", all, `call~move db > call~move web | Decisions > Decisions`)
	try("summary", all, `Text~failed back db*web. web is active on b`)
	try("nothing to do", all, `Text~already on its preferred node`, onB, Stopped("web"))
	try("forwarded", moveTo(Alice, ""), `b.To=a`, db(), onB, Peer("b", api.OpFailback, &api.Outcome{}))
	try("unknown service", api.MoveRequest{Service: "nope"}, `not-found`)
	try("runs everywhere", api.MoveRequest{Service: "dns"}, `refused~cannot be moved`)
	try("stale plan", api.MoveRequest{Order: Stale, All: true}, `moved | !call~move`)
	try("a failure ends it", all, `failed~injected | !call~web`, Fail("move db"))
	try("does not start", moveTo(Alice, ""), `failed~db was not healthy on a | call~move db to b | log.Decision.Kind=start-test`, db(), onB,
		Peer("b", api.OpFailback, &api.Outcome{Service: "db", To: "a", Epoch: 3, ReadyMs: api.NotKnown}),
		On("b failback", Moved("db", "a"), Unhealthy("db", "a")))
	try("plan for one", planAll, `Plan.Order=failback of web, a to b`, onB)
	try("plan for all", planAll, `Plan.Order=failback of 2 services | Plan.Risk.Text=risk of [{db a b} {web a b}]
		Plan.Forecasts.Service=db > Plan.Forecasts.Service=web | Plan.Warnings~{db > Plan.Warnings~{web`)
}

func TestAFailbackCanWaitUntilItsTargetIsInSync(t *testing.T) {
	try := suite(t, (*Handlers).Failback, Spec(Block("db", "b a", Volume)), onA, InSync("db", "a"), Timeout(time.Minute))
	waiting := func(o api.Order) api.MoveRequest { return api.MoveRequest{Order: o, Service: "db", WaitSync: true} }
	catchesUp := After(30*time.Second, InSync("db", "a", "b"))
	try("without the flag", moveTo(Alice, ""), `refused~b is not in sync`, catchesUp)
	try("catches up", waiting(Alice), `step~waiting until | call=move db to b failback`, catchesUp)
	try("plan", waiting(Plan), `Plan.Order=failback of db, a to b | !call~move`, catchesUp)
	try("already in sync", waiting(Alice), `!step~waiting until | call=move db to b failback`, InSync("db", "a", "b"))
	try("stays behind", waiting(Alice), `timeout~b is not in sync yet | !call~move`)
	try("is stopped meanwhile", waiting(Alice), `refused~is stopped`, After(time.Second, Stopped("db")))
	try("no quorum", waiting(Alice), `no-quorum | !step~waiting until`, noQuorum)
}

func TestAConfirmedFailbackIsNotInvalidatedByItsOwnMoves(t *testing.T) {
	try := Suite(t, paris, func(e *Env, r api.MoveRequest) (*api.Outcome, error) {
		r.Base = e.Commits.Based(new(api.Plan)).Base
		return handlers(e).Failback(e.Ctx, r, nil)
	})
	try("all", api.MoveRequest{All: true}, `call~move db > call~move web`,
		Spec(Block("db", "b a"), Block("web", "b a")), onA, Grant("web", "a"))
}
