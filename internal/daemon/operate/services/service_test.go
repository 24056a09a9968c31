package services

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func act(o api.Order, action string) api.ServiceRequest {
	return api.ServiceRequest{Order: o, Service: "db", Action: action}
}

var keepsServing = Report("db", "b", func(r *decide.Report) { r.Ready, r.Serving = true, true })

func TestStart(t *testing.T) {
	try := suite(t, (*Handlers).Service, db())
	r := act(Alice, "start")
	try("active", r, `Text=db is active on b | log.Decision.Sentence=alice asked to start db`, Stopped("db"), On("commit", onB))
	try("everywhere", r, `Text~at least one node | log.Desired.Want=run`, db(Everywhere))
	try("fails", r, `failed~not running after the start (state: failed) | error.Decision | log`, onB, Unhealthy("db", "b"))
	try("other site", r, `refused~lyon owns`, atLyon)
	try("stopped while at the other site", r, `Text=the request to start db was recorded | log`, atLyon, Stopped("db"))
	try("commit", r, `no-quorum~injected`, FailCommit(1))
	try("stale plan", act(Stale, "start"), `moved`)
	try("plan", act(Plan, "start"), `Plan.Order=start db | !Plan.Steps.Who | !Plan.Warnings | !Plan.OutageMs`, onA, Stopped("db"))
	try("plan after a restore", act(Plan, "start"), `Plan.Risk.Unknown | Plan.Risk.Text~starts from the data on a | Plan.Warnings~hanode force db`, Stopped("db"),
		EditService("db", func(s *state.Service) { s.Files, s.Lock.Epoch, s.Lock.InSync = 3, 1<<32, cluster.SetOf(1) }))
	try("plan without a quorum", act(Plan, "start"), `no-quorum`, noQuorum)
	try("unknown action", act(Alice, "launch"), `usage~unknown action`)
	try("unknown service", api.ServiceRequest{Service: "nope", Action: "start"}, `not-found`)
}

func TestStop(t *testing.T) {
	try := suite(t, (*Handlers).Service, db())
	r := act(Alice, "stop")
	aborted := Decided(state.Decision{Service: "db", Kind: "stop", Outcome: "restored", From: "b", Sentence: "a hook failed"})
	unclean := func(node cluster.MemberNo) Step {
		return EditService("db", func(s *state.Service) { s.Lock.Unclean.Node = node })
	}
	try("stopped", r, `Text=db is stopped on all nodes | log.Desired.Want=stop | !step`)
	try("aborted", r, `failed~could not be stopped yet: a hook failed*on b | log`, onB, keepsServing, On("commit", aborted))
	try("an earlier abort does not count", r, `timeout | error.Decision | log`, onB, keepsServing, aborted)
	try("disks are released", r, `step~until b has released | took=3s | log`, fenced, unclean(2), After(3*time.Second, unclean(0)))
	try("disks are not released", r, `failed~b may still use its shared resources | log`, fenced, unclean(2))
	try("plan", act(Plan, "stop"), `Plan.Steps.Who=b | !Plan.Steps.Who=a | Plan.OutageMs=unknown | Plan.Warnings~stop warning`, onB)
}

func TestClearReadmitsExcludedNodesOnlyWithDiscard(t *testing.T) {
	try := suite(t, (*Handlers).Service, db(Everywhere))
	excluded := EditService("db", func(s *state.Service) { s.Side.Excluded = cluster.SetOf(2) })
	try("none excluded", act(Alice, "clear"), `Text~is cleared | log.Desired.Want=clear`)
	try("refused", act(Alice, "clear"), `refused~would start db on b`, excluded)
	try("plan", act(Plan, "clear"), `Plan.Risk.Unknown | Plan.Discard=db | Plan.Warnings~readmit b`, excluded)
	try("discard", act(api.Order{Discard: []string{"db"}}, "clear"), `log.Desired.Want=clear`, excluded)
}

func TestRestart(t *testing.T) {
	try := suite(t, (*Handlers).Service, db(), onA)
	r := act(Alice, "restart")
	remade := func(d time.Duration) Step { return func(e *Env) { e.Local.RemadeAt = time.Now().Add(d) } }
	try("here", r, `Text~restarted on a | log.Desired.Want=restart`, restarts)
	try("forwarded", r, `b.Action=restart`, onB, Peer("b", api.OpService, &api.Outcome{}))
	try("waits for a new spec", r, `step~new spec | took=1s | log`, remade(time.Second), restarts)
	try("not set up", r, `failed~cannot run on a: its user is missing | call=retry setup`, NotSetUp)
	try("hangs", r, `timeout | error.Decision | log`)
	try("fails", r, `failed~not running after the restart | log`, restarts, Unhealthy("db", "a"))
	try("commit", r, `no-quorum~injected`, FailCommit(1))
	try("unreachable", r, `refused~unreachable`, bLost)
	try("unknown service", api.ServiceRequest{Service: "nope", Action: "restart"}, `not-found`)
	try("plan", act(Plan, "restart"), `Plan.ExpectedMs=2s | !Plan.Warnings`, measured)
}

func TestRestartEverywhere(t *testing.T) {
	try := suite(t, (*Handlers).Service, db(Everywhere), Peer("b", api.OpService, &api.Outcome{}))
	r := act(Alice, "restart")
	try("stale plan", act(Stale, "restart"), `moved | !call`)
	try("node by node", r, `step=restarting db on a > call=restart > call=b service > call=commit | log.Decision.Kind=restart`)
	try("forwarded", act(Forwarded, "restart"), `call=restart | Text=restarted on a | !b`)
	try("hangs", r, `timeout~not healthy on a | !b`, Fail("restart"))
	try("fails", r, `failed~were not restarted: exit 1 | !b`, func(e *Env) { e.Local.Runner.Failure = "exit 1" })
	try("stopped", r, `refused~is stopped | !call`, Stopped("db"))
	try("plan", act(Plan, "restart"), `Plan.Warnings~web requires db | !Plan.Warnings~mail | Plan.Steps.Who=b | !call`,
		Spec(Block("db", "a b", Everywhere), Block("web", "a b", `requires = ["db"]`), Block("mail", "a b")))
}

func TestActionsOnAGroup(t *testing.T) {
	shop := func(line string) Step {
		return Spec(Block("db", "a b", `group = "shop"`, line), Block("web", "a b", `group = "shop"`, `after = ["db"]`, line))
	}
	try := suite(t, (*Handlers).Service, shop(""))
	all := func(o api.Order, action string) api.ServiceRequest {
		return api.ServiceRequest{Order: o, Service: "shop", Action: action}
	}
	running, away := All(onB, Grant("web", "b")), All(shop(Remote), Away("db"), Away("web"))
	const asked = "log.Decision.Sentence=alice asked to "
	try("start", all(Alice, "start"), asked+`start db > `+asked+`start web | step=web is active on b
		Text=group shop (db, web) is active | Decisions > Decisions`, running)
	try("stop is recorded before any wait", all(Alice, "stop"), asked+`stop web > `+asked+`stop db | !call=status > call=commit`)
	try("restart", all(Alice, "restart"), asked+`stop db > `+asked+`start db | Text~started again`, After(time.Second/2, running))
	try("plan", all(Plan, "restart"), `Plan.Steps.Text=stop web > Plan.Steps.N=4 > Plan.Steps.Text=start web | Plan.Warnings | !call`)
	try("failed restart", all(Alice, "restart"), `failed~restart was canceled | `+asked+`start web`, Fail("status"))
	try("failed cancellation", all(Alice, "restart"), `failed~may stay stopped | log`, Fail("status"), FailCommit(3))
	try("failed stop", all(Alice, "stop"), `no-quorum~injected`, FailCommit(1))
	try("restart with a stopped member", all(Alice, "restart"), `refused~web is stopped`, Stopped("web"))
	try("start at the other site", all(Alice, "start"), `Text~when it moves to this site | !call=status | log`, away)
	try("stop at the other site", all(Alice, "stop"), `refused~lyon owns`, away)
	try("stale plan", all(Stale, "stop"), `moved`)
	try("avoid", all(Alice, "avoid"), `usage~shop is a group`)
	r := act(Alice, "clear")
	try("one member", r, `log.Desired.Service=db | !log.Desired.Service=web`)
	r.WholeGroup = true
	try("the group of a member", r, `log.Desired.Service=web | Text~failover counts are reset`)
	try("no group", r, `usage~not in a group`, db())
}

func TestPauseAndResume(t *testing.T) {
	two := Spec(Block("db", "a b"), Block("web", "a b"))
	until := func(d time.Duration) string { return fmt.Sprint("log.Desired.Until=", Epoch.Add(d).UnixMilli()) }
	one, all := api.PauseRequest{Service: "db"}, api.PauseRequest{All: true, ForMs: api.Ms(time.Minute)}
	try := suite(t, (*Handlers).Pause, two)
	try("default duration", one, until(time.Hour)+` | Text=automatic actions are paused for db`)
	try("all", all, until(time.Minute)+` | Text~paused for db, web | Decisions > Decisions`)
	try("plan", api.PauseRequest{Order: Plan, All: true}, `Plan.Order=pause db, web`)
	try = suite(t, (*Handlers).Resume, two)
	try("resume", one, `Text~resumed for db | log`, EditService("db", func(s *state.Service) { s.PausedUntil = 1 << 50 }))
	try("not paused", one, `Text=db was not paused | log`)
	try("commit", all, `no-quorum~injected`, FailCommit(1))

	afterWebMoved := Suite(t, paris, func(e *Env, want string) (*api.Outcome, error) {
		o := api.Order{Base: e.Commits.Based(new(api.Plan)).Base}
		Moved("web", "b")(e)
		return handlers(e).Desire(e.Ctx, o, "db", want, 1<<50)
	}, two)
	afterWebMoved("the plan of a pause ignores other services", "pause", `log.Desired.Want=pause`)
	afterWebMoved("the plan of a stop does not", "stop", `moved`)
}
