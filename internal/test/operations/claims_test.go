package operations

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const activeActive = "run = \"everywhere\"\non_partition = \"stop\""

func answers[R, A any](e *env, m *bubble.Machine, op api.Op[R, A], request R, w ...string) {
	e.Helper()
	answer, err := bubble.Try(m, op, request)
	e.check(op.Name, answer, err, w)
}

func TestTheLossIsUnknownIfAServiceReplicatesItself(t *testing.T) {
	spec := strings.Replace(block("db", "b a", manual), `{ start = ["/bin/true"] }`, "{\nstart = [\"/bin/true\"]\nstandby = \"hot\"\npromote = [\"/bin/true\"]\n}", 1)
	scenario(t, steps{running(spec)}, func(e *env) {
		plan := api.Order{Plan: true}
		answers(e, e.a, api.OpSwitchover, api.MoveRequest{Order: plan, Service: "db"}, "plan.risk.verdict=unknown", "plan.risk.text~does not replicate")
		killB(e)
		e.awaitStatus(e.a, "services[db].remedy.can_lose_data=true", "services[db].remedy.text~Data loss: unknown")
		answers(e, e.a, api.OpForce, api.ForceRequest{Order: plan, Service: "db", To: "a"}, "plan.risk.unknown=true")
		bubble.Do(e.a, api.OpFailover, api.MoveRequest{Service: "db"})
		await(e, e.a, api.OpExplain, "db", "decision.lost~unknown, because hanode does not replicate")
	})
}

func TestNothingIsProtectedWithoutASpareVote(t *testing.T) {
	for name, c := range map[string]struct {
		given steps
		want  string
	}{
		"no service":                  {steps{paris}, "cluster.protection=degraded"},
		"active/active":               {steps{db(activeActive)}, "services[db].protection_reasons=no-spare-vote"},
		"the active node has no vote": {steps{paris, thirdNode, running(block("db", "c a"))}, "services[db].protection=degraded"},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, c.given, until("cluster.protection=protected"), func(e *env) { e.Kill(e.w) }, until("members[w].state=silent"), func(e *env) {
				answers(e, e.a, api.OpStatus, api.StatusQuery{Local: true}, c.want)
			})
		})
	}
}

func TestAServiceIsNotProtectedIfItsNodeCannotReachTheWitness(t *testing.T) {
	scenario(t, steps{running(block("db", "a b", withVolume), block("app", "a b", activeActive))}, func(e *env) {
		e.Partition([]*bubble.Machine{e.a}, []*bubble.Machine{e.w})
		for _, m := range []*bubble.Machine{e.a, e.b} {
			e.awaitStatus(m, "services[db].protection_reasons=no-spare-vote", "services[db].outlook=failover", "services[app].protection_reasons=no-spare-vote")
			bubble.Do(m, api.OpWait, api.WaitRequest{Service: "db", For: api.WaitInSync})
		}
	})
}

func TestTheSecondNodeIsUpWithoutAWitness(t *testing.T) {
	scenario(t, nil, func(e *env) {
		e.awaitStatus(e.Site("paris", "a", "b")[0], "members[b].state=up", "members[b].vote=false", "cluster.protection=degraded")
	})
}

func TestADaemonWithoutTheClusterStateDeniesNothing(t *testing.T) {
	scenario(t, steps{db(withVolume)}, func(e *env) {
		e.Kill(e.paris...)
		e.a.Start()
		const unknown = "error.code=" + string(api.CodeNoQuorum)
		answers(e, e.a, api.OpExplain, "db", unknown)
		answers(e, e.a, api.OpSwitchover, api.MoveRequest{Service: "db"}, unknown)
		answers(e, e.a, api.OpDrain, api.MemberRequest{Name: "b"}, unknown)
		e.w.Start()
		await(e, e.a, api.OpExplain, "nope", "error.code="+string(api.CodeNotFound))
	})
}

func TestRemovingTheLastKeptNode(t *testing.T) {
	onlyBIsKept := func(e *env) {
		e.Kill(e.a)
		e.Until("a is excluded", func() bool { return e.b.State().ServiceByName("db").Side.Excluded != 0 })
		e.Kill(e.b)
		e.a.Start()
		e.awaitStatus(e.a, "services[db].note~a is excluded", "cluster.quorum=true", "!cluster.not_admitted~")
	}
	remove := api.MemberRequest{Name: "b"}
	t.Run("needs a discard", func(t *testing.T) {
		scenario(t, steps{db(activeActive), onlyBIsKept}, func(e *env) {
			answers(e, e.a, api.OpMemberRemove, remove, fails(api.CodeRefused, "--discard db")...)
			bubble.Do(e.a, api.OpMemberRemove, api.MemberRequest{Name: "b", Order: api.Order{Discard: []string{"db"}}})
			e.awaitRunning("db", "a")
		})
	})
	t.Run("that has an address", func(t *testing.T) {
		scenario(t, steps{running(block("db", "a b", activeActive), block("ip", "b a", `requires = ["db"]`)), onlyBIsKept}, func(e *env) {
			answers(e, e.a, api.OpMemberRemove, remove, fails(api.CodeRefused, "hanode service clear db --discard db")...)
			bubble.Do(e.a, api.OpService, api.ServiceRequest{Action: "clear", Service: "db", Order: api.Order{Discard: []string{"db"}}})
			e.awaitRunning("ip", "a")
			bubble.Do(e.a, api.OpMemberRemove, remove)
		})
	})
}
