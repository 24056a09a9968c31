package operations

import (
	"errors"
	"slices"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
)

var unknownMember = refusal{api.MemberRequest{Name: "nope"}, noMember}

var memberRows = map[string]row{
	"member list": {
		given:    steps{paris},
		success:  want{"[a].advertise=127.1.1.1:7400", "[b].state=up", "[b].site=paris", "[w].role=witness", "[w].vote=true", "leader=true"},
		noQuorum: want{"[b].state=silent", "[b].links.state=down", "!leader=true"},
	},
	"token create": {
		given:   steps{paris},
		request: api.TokenRequest{Role: "node", TTLMs: hour},
		refusals: []refusal{{api.TokenRequest{Role: "nope", TTLMs: hour}, misuse("nope")},
			{api.TokenRequest{Role: "node", TTLMs: hour, Replace: "nope"}, fails(api.CodeFailed, "no member named nope")}},
		success: want{"role=node", "expires~2000-01-01T01:00"},
		effect:  hasToken,
		then: func(e *env) {
			e.Join("c", e.answer.(*api.Token).Token)
			e.awaitStatus(e.a, "members[c].state=up")
		},
		noQuorum: needsQuorum,
	},
	"member set": {
		given:   steps{paris},
		request: api.MemberRequest{Name: "b", Links: []string{"127.1.2.2"}},
		refusals: []refusal{{api.MemberRequest{Name: "nope", Advertise: "127.1.2.2"}, noMember},
			{api.MemberRequest{Name: "b", Advertise: "nope"}, misuse("nope")}},
		plan:     want{"plan.order~change the addresses of b"},
		success:  want{"text~after its next restart"},
		effect:   inStatus("members[b].links.address=127.1.2.2:7400"),
		noQuorum: needsQuorum,
	},
	"member replace": {
		given:    steps{db(), killB},
		request:  api.MemberRequest{Name: "b"},
		refusals: []refusal{unknownMember},
		plan:     want{"plan.order~replacement of b"},
		success:  want{"token.replace=b", "token.role=node"},
		effect:   hasToken,
		then: func(e *env) {
			b := e.Join("b", e.answer.(*api.Outcome).Token.Token)
			e.awaitStatus(e.a, "members[b].advertise~"+b.Addr.String(), "services[db].protection=protected")
		},
		noQuorum: needsQuorum,
	},
	"member remove": {
		given:    steps{db(), thirdNode},
		request:  api.MemberRequest{Name: "c"},
		refusals: []refusal{unknownMember, {api.MemberRequest{Name: "a"}, refused("a has active services")}},
		plan:     want{"plan.order~removal of c"},
		success:  want{"text~c was removed"},
		effect:   inStatus("!members.name=c"),
		then:     func(e *env) { e.equal("c exits as removed", errors.Is(e.c.AwaitExit(), member.ErrRemoved), true) },
		noQuorum: needsQuorum,
	},
	"member drain": {
		given:    steps{running(block("db", "a b"), block("solo", "b"))},
		request:  api.MemberRequest{Name: "a"},
		refusals: []refusal{unknownMember, {api.MemberRequest{Name: "b"}, refused("solo", "--allow-down")}},
		plan:     want{"plan.steps.text~db"},
		success:  want{"text~drained"},
		effect:   inStatus("members[a].state=drained"),
		then:     until("services[db].active=b", "members[a].operator_state.by=root", "services[db].standby="),
		noQuorum: needsQuorum,
	},
	"member undrain": {
		given:    steps{db(), do(api.OpDrain, api.MemberRequest{Name: "b"})},
		request:  api.MemberRequest{Name: "b"},
		refusals: []refusal{unknownMember},
		plan:     want{"plan.order~allow services to run on b"},
		success:  want{"text~b can run services again"},
		effect:   inStatus("members[b].state=up", "services[db].standby=b"),
		noQuorum: needsQuorum,
	},
	"leave": {
		given:    steps{paris, thirdNode, running(block("db", "b c"))},
		refusals: []refusal{{api.LeaveRequest{Order: stale}, moved}},
		plan:     want{"plan.order~removal of a"},
		success:  want{"text~a was removed"},
		effect:   func(e *env) bool { return !e.a.Up() || e.a.State().MemberByName("a") == nil },
		then: func(e *env) {
			e.Must(e.a.AwaitExit())
			e.equal("the daemon restarts", e.a.WantsRestart(), false)
			e.awaitStatus(e.b, "!members.name=a", "members[c].vote=true", "services[db].protection=protected")
		},
		noQuorum: needsQuorum,
	},
	"leader": {
		given:    steps{paris},
		success:  want{"leader=a", "!term=0"},
		noQuorum: want{"leader="},
	},
	"leader transfer": {
		given:    steps{paris},
		request:  api.LeaderRequest{To: "b"},
		refusals: []refusal{{api.LeaderRequest{To: "nope"}, notFound("not a voting member")}},
		plan:     want{"plan.order~a to b"},
		success:  want{"text~b is now the leader"},
		effect:   func(e *env) bool { synctest.Wait(); return inStatus("cluster.leader=b")(e) },
		noQuorum: fails(api.CodeNoQuorum, "no leader"),
	},
	"recover": {
		given: steps{db(), func(e *env) {
			expect(e, e.a, api.OpRecover, recoverA, refused("quorum")...)
			e.Kill(e.b, e.w)
			time.Sleep(time.Minute)
		}},
		request: recoverA,
		refusals: []refusal{{api.RecoverRequest{Keep: "b", VerifiedOff: []string{"a", "w"}}, refused("run it on b")},
			{api.RecoverRequest{Keep: "a", VerifiedOff: []string{"b"}}, refused("powered off: w")}},
		plan:    want{"plan.verified_off=b", "plan.verified_off=w"},
		success: want{"text~restarting as the only member"},
		effect:  func(e *env) bool { time.Sleep(5 * time.Second); return !e.a.Up() },
		then: func(e *env) {
			e.equal("the daemon restarts", e.a.WantsRestart(), true)
			e.a.Start()
			e.awaitStatus(e.a, "cluster.quorum=true", "cluster.votes.total=1", "!members.name=b", "services[db].active=a")
		},
		noQuorum: want{"text~restarting as the only member"},
	},
	"fence status": {
		given:    steps{fenced},
		success:  want{"[b].unclean=db", "[b].tests.device=pdu", "[b].tests.from=a", "[b].tests.state=passed", "![a].unclean~"},
		noQuorum: want{"[b].unclean=db"},
	},
	"fence test": {
		given: steps{fenced, func(e *env) {
			e.failOn("a", fenceAgent, "ERROR: no route")
			expect(e, e.a, api.OpFenceTest, api.FenceRequest{}, fails(api.CodeFailed, "no route")...)
			e.awaitStatus(e.a, "alarms.code="+alarm.FenceTestFailed.Code, "services[db].protection_reasons=fence-device-failed")
			e.OnProgram(fenceAgent, nil)
		}},
		request:  api.FenceRequest{Node: "b"},
		refusals: []refusal{{api.FenceRequest{Node: "w"}, notFound("no fence device")}},
		plan:     want{"plan.order=test of the fence devices"},
		success:  want{"text~passed"},
		effect:   shows(api.OpFenceStatus, api.None{}, "[b].tests.state=passed"),
		noQuorum: needsQuorum,
	},
	"fence confirm": {
		given: steps{fenced, func(e *env) { e.failOn("a", fenceAgent, "ERROR: no route") }, killB,
			until("alarms.code=" + alarm.FenceFailed.Code)},
		request:  api.FenceRequest{Node: "b"},
		refusals: []refusal{{api.FenceRequest{Node: "nope"}, noMember}, {api.FenceRequest{Node: "a"}, refused("a is reachable")}},
		plan:     want{"plan.order~let other nodes take db"},
		success:  want{"text~recorded as powered off"},
		effect:   shows(api.OpFenceStatus, api.None{}, "[b].off_by~root", "![b].unclean~"),
		then:     func(e *env) { e.awaitRunning("db", "a") },
		noQuorum: needsQuorum,
	},
	"fence probe": {
		given: steps{fenced, thirdNode, func(e *env) { e.failOn("a", fenceAgent, "ERROR: no route") }},
		request: func(e *env) any {
			return api.FenceProbeRequest{Device: []byte(encode(e.a.State().Compiled().FenceDevices[0])), Target: "b"}
		},
		refusals: []refusal{{api.FenceProbeRequest{Device: []byte("nope")}, misuse()}},
		success:  want{"error~no route"},
		noQuorum: want{"error~no route"},
	},
}

var recoverA = api.RecoverRequest{Keep: "a", VerifiedOff: []string{"b", "w"}}

func hasToken(e *env) bool {
	synctest.Wait()
	return slices.ContainsFunc(e.a.State().Tokens, func(t state.Token) bool { return !t.Used })
}

const fenceAgent = "/bin/false"

// fenced runs db on b, which must be powered off before a failover.
func fenced(e *env) {
	running(block("db", "b a", `fence = "required"`),
		`fence_device "pdu" {`, `agent = "`+fenceAgent+`"`, `nodes = ["a", "b"]`, `plugs = ["1", "2"]`, "}")(e)
	await(e, e.a, api.OpFenceStatus, api.None{}, "[a].tests.state=passed", "[b].tests.state=passed")
	time.Sleep(time.Second) // each node repeats the test of apply once
}
