package services

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication/loss"
)

var (
	bLost    = All(onB, Down("b"))
	onlyBob  = db(`failover = "manual"`, `approvers = ["bob"]`)
	takeover = On("commit", Moved("db", "a"))
)

func TestFailover(t *testing.T) {
	try := suite(t, (*Handlers).Failover, db())
	r := moveTo(Alice, "")
	try("reachable node", r, `call=move db to b failover | !call~verify`, onA)
	try("forwarded", r, `call=b failover`, onB, Peer("b", api.OpFailover, &api.Outcome{}))
	try("lost node", r, `log.Approval.Yes | To=a`, bLost, takeover)
	try("stale plan", moveTo(Stale, ""), `moved`, onA)
	try("unknown service", api.MoveRequest{Service: "nope"}, `not-found`)
	try("not an approver", r, `denied~approvers: bob`, onlyBob, bLost)
	try("held", r, `refused~failover limit`, bLost, Held("db"))
	try("to the lost node", moveTo(Alice, "b"), `refused~b is unreachable`, bLost)
	try("needs force", r, `refused~take over safely`, bLost,
		func(e *Env) { e.Reporter.Remedy = &api.Remedy{Command: []string{"hanode", "force", "db"}} })
	try("commit", r, `no-quorum~injected`, bLost, FailCommit(1))
}

func TestApprove(t *testing.T) {
	try := suite(t, (*Handlers).Approve, db(`failover = "manual"`))
	say := func(o api.Order, yes bool) api.ApproveRequest {
		return api.ApproveRequest{Order: o, Service: "db", Yes: yes}
	}
	yes := say(Alice, true)
	try("approved", yes, `log.Decision.Sentence=alice approved the failover of db from b | step~is approved | To=a`,
		bLost, takeover)
	try("unhealthy node", yes, `log.Approval.Yes | To=a`, onB, Unhealthy("db", "b"), takeover)
	automatic := All(db(), onB, Unhealthy("db", "b"))
	try("automatic failover", yes, `refused~no failover is waiting for approval*unhealthy on b`, automatic)
	try("declining an automatic failover", say(Alice, false), `log.Decision.Kind=decline`, automatic)
	try("declined earlier", yes, `log.Approval.Yes`, automatic, takeover,
		EditService("db", func(s *state.Service) { s.Approval = &state.Approval{Epoch: s.Lock.Epoch, Who: "bob"} }))
	try("stale standby", yes, `log.Approval.Yes`, db(`process "hot" {`, `start = ["/bin/true"]`, `standby = "hot"`, `promote = ["/bin/true"]`, `}`),
		onB, Unhealthy("db", "b"), takeover, Report("db", "a", func(r *decide.Report) { r.Ready = false }),
		After(time.Second, Report("db", "a", func(r *decide.Report) { r.Ready = true })))
	try("paused", yes, `log.Approval.Yes`, automatic, takeover,
		EditService("db", func(s *state.Service) { s.PausedUntil = time.Now().Add(time.Hour).UnixMilli() }))
	try("declined", say(Alice, false), `log.Decision.Kind=decline | !log.Approval.Yes | Text~waits for b | !call=status`, bLost)
	try("no takeover follows", yes, `timeout | error.Decision | log.Approval`, bLost)
	try("commit", yes, `no-quorum~injected`, bLost, FailCommit(1))
	try("unknown service", api.ApproveRequest{Service: "nope"}, `not-found`)
	try("not an approver", yes, `denied~alice is not an approver`, onlyBob, bLost)
	try("never started", yes, `refused~no node is assigned`)
	try("healthy", yes, `refused~db is active on b`, onB)
	try("plan", say(Plan, true), `Plan.Risk.Text=risk of [{db b }] | Plan.OutageMs=unknown`, bLost)
	try("plan after a power loss", say(Plan, true), `Plan.Risk.Unknown | Plan.Risk.Text~not fsynced*lost power`, db(Volume), bLost,
		EditService("db", func(s *state.Service) { s.Lock.Boots = []lock.MemberBoot{{Node: 1}, {Node: 2}} }))
}

func TestFailoverAfterARestart(t *testing.T) {
	try := suite(t, (*Handlers).Failover, db(), onA)
	within := func(o api.Order, d time.Duration) api.MoveRequest {
		return api.MoveRequest{Order: o, Service: "db", RestartFirstMs: api.Ms(d)}
	}
	r, preview := within(Alice, 4500*time.Millisecond), within(Plan, time.Minute)
	try("limit too short", within(Alice, time.Millisecond), `usage~between 1s and`)
	try("limit too long", within(Alice, 2*time.Hour), `usage~between 1s and`)
	try("stale plan", within(Stale, time.Minute), `moved`)
	try("restart helps", r, `step=restarting db on a | Text~not moved | log.Desired.Want=restart | !call~move`, restarts)
	try("restart hangs", r, `step~within 4.5s; failing over > call~move db to b | log.Desired`)
	try("restart fails", r, `step~did not help (db cannot run on a) > call~move db to b`, NotSetUp)
	try("moved meanwhile", r, `Text~active on b | !call~move | log.Desired`, On("commit", Moved("db", "b")))
	try("interrupted", r, `timeout~no failover was started | log.Desired`, Timeout(1500*time.Millisecond))
	try("nothing to restart", r, `log.Approval | !step~restarting`, bLost, takeover)
	try("plan", preview, `Plan.Steps.Text~restart db on a > Plan.Steps.N=5 | Plan.Warnings~adds up to 1m0s`)
	try("plan without a target", preview, `Plan.Order=restart db | Plan.Warnings~no failover is possible*held`, Held("db"))
	try("plan without a quorum", preview, `no-quorum`, noQuorum)
}

func TestForce(t *testing.T) {
	try := suite(t, (*Handlers).Force, db(Volume))
	to := func(o api.Order, node string, off ...string) api.ForceRequest {
		return api.ForceRequest{Order: o, Service: "db", To: node, AcceptLoss: true, VerifiedOff: off}
	}
	r, behind := to(Alice, "a", "b"), All(bLost, InSync("db", "b"), Inventory("a 5", "b", "x 9"))
	try("in sync", r, `log.Decision.Sentence~confirmed that b is powered off | log.Decision.Lost=writes that only b has
		Text=db is now assigned to a, epoch 2`, bLost)
	try("behind", r, `log.Decision.Lost~only b has; *4 operations | Text~divergent set | Next~divergent list`, behind)
	try("no disk", r, `refused~a cannot open its replica`, bLost, Inventory("a", "b"),
		Report("db", "a", func(r *decide.Report) { r.Replica = cluster.ReplicaFailed }))
	try("cloning", r, `refused~wait until hanode status db shows that the clone`, bLost, Inventory("a", "b"),
		EditInventory("a", func(r *loss.Replica) { r.Native, r.Why = true, "it is cloning" }),
		Report("db", "a", func(r *decide.Report) { r.Replica = cluster.ReplicaFailed }))
	try("no clone", r, `refused~start the node that has the database`, bLost, Inventory("a", "b"),
		EditInventory("a", func(r *loss.Replica) { r.Native, r.Why = true, "there is no database" }),
		Report("db", "a", func(r *decide.Report) { r.Replica = cluster.ReplicaFailed }))
	try("unfinished resync", to(Plan, "a"), `refused~resync has not finished`, behind, EditInventory("a", func(r *loss.Replica) { r.Consistent = false }))
	try("repair with a snapshot", r, `log`, behind, EditInventory("a", func(r *loss.Replica) { r.Consistent, r.Preserved = false, true }))
	try("restored database", to(Plan, "a", "b"), `Plan.Warnings~because it is old. The service*keep it as divergent data`,
		behind, EditInventory("a", func(r *loss.Replica) { r.Native, r.Distrusted = true, "it is old. Run force" }))
	changed := All(behind, EditInventory("a", func(r *loss.Replica) { r.Distrusted = "a job ran" }))
	try("distrusted", r, `log | Text~stay unchanged until you discard`, changed)
	try("plan for a distrusted replica", to(Plan, "a"), `Plan.Warnings~is not trusted, because a job ran`, changed)
	try("never started", to(Alice, "a"), `log.Decision.Lost=writes that are missing on a | !From`)
	try("own replica", to(Alice, "a"), `log.Decision.Sentence~from its own replica`, onA, Unhealthy("db", "a"),
		After(5*time.Second, Report("db", "a", func(r *decide.Report) { r.Ready, r.Unhealthy = true, false })))
	try("plan", to(Plan, "a"), `Plan.Risk.Text~out of sync for up to*b is unreachable and may have more*split brain`,
		behind, Decided(state.Decision{Service: "db", Kind: "degrade"}), Sleep(time.Minute))
	try("other site", r, `refused~lyon owns`, atLyon)
	try("base of the plan", to(Plan, "a"), `Plan.Base`, bLost)
	try("stale plan", to(Stale, "a", "b"), `moved`, bLost)
	try("unknown node", to(Alice, "nope"), `usage~does not exist`)
	try("healthy active node", r, `refused~no need to force`, onB)
	try("stopped service", r, `refused~was the last active node*power it off`, onB, Stopped("db"))
	try("unhealthy active node", r, `refused~may still resume`, onB, Unhealthy("db", "b"))
	try("not fenced", r, `refused~hanode fence confirm b`, fenced, bLost)
	try("already active", r, `refused~already running`, onA)
	try("unreachable target", to(Alice, "b"), `refused~b is unreachable`, bLost)
	try("not confirmed off", to(Alice, "a", "w"), `refused~not confirmed that b`, bLost)
	try("commit", r, `no-quorum~injected`, bLost, FailCommit(1))
	r.Loses = api.Risk{Unknown: true, Operations: 4, Text: "as shown"}
	try("same risk as in the plan", r, `log.Force.Loses=as shown`, behind)
	try("smaller risk", r, `log.Force`, bLost)
	try("more operations at risk", r, `moved~has grown*5 operations`, behind, Inventory("a 5", "b", "x 10"))
	r.Loses = api.NoReplicaAffected
	try("risk has become unknown", r, `moved~has grown`, bLost, InSync("db", "b"))
	r.AcceptLoss = false
	try("loss not accepted", r, `refused~not accepted`, bLost)
}
