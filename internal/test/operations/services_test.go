package operations

import (
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var (
	moveDB         = api.MoveRequest{Service: "db"}
	onDB           = api.ServiceRequest{Service: "db"}
	unknownService = refusal{api.ServiceRequest{Service: "nope"}, noService}
	stopDB         = do(api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
)

func switchToB(e *env) {
	bubble.Do(e.a, api.OpSwitchover, moveDB)
	settled(e)
}

func moveIn(d time.Duration) api.ServiceRequest {
	return api.ServiceRequest{Service: "db", Action: api.ActionMoveAt, Node: "b", At: api.At(time.Now().Add(d))}
}

var serviceRows = map[string]row{
	"apply": {
		given:   steps{db()},
		request: api.ApplyRequest{Text: header + block("db", "a b") + block("web", "b a"), SpecVersion: 1},
		refusals: []refusal{
			{api.ApplyRequest{Text: "nope {}"}, append(fails(api.CodeInvalid), "error.problems.line=1")},
			{api.ApplyRequest{Text: header}, refused("db", "--remove")},
			{api.ApplyRequest{Text: header + block("db", "a nope")}, append(fails(api.CodeInvalid), "error.problems.text~nope")},
			{api.ApplyRequest{Text: header + block("db", "a b", `check "c" { exec = ["/bin/nope"] }`)},
				append(fails(api.CodeInvalid), "error.problems.text~/bin/nope")},
			{api.ApplyRequest{Text: header + block("db", "b a"), SpecVersion: 7}, fails(api.CodeMoved)},
		},
		plan:     want{"plan.changes.object~web", "plan.unchanged=db"},
		success:  want{"spec_version=2"},
		effect:   inStatus("cluster.spec_version=2", "services.name=web"),
		then:     func(e *env) { e.awaitRunning("web", "b"); e.equal("stops", len(e.Calls("stop")), 0) },
		noQuorum: needsQuorum,
	},
	"switchover": {
		given:   steps{db(withVIP)},
		request: api.MoveRequest{Order: api.Order{Reason: "new kernel"}, Service: "db"},
		refusals: []refusal{{api.MoveRequest{Service: "nope"}, noService}, {api.MoveRequest{Service: "db", To: "w"}, notFound("w is not a node of db")},
			{api.MoveRequest{Order: stale, Service: "db"}, moved}},
		plan:    want{"plan.order~a to b"},
		success: want{"from=a", "to=b", "epoch=2", "decision~D-"},
		effect:  func(e *env) bool { return e.RunsOn("db") == "b" && e.b.Answers(address) && !e.a.Answers(address) },
		then: func(e *env) {
			e.equal("graceful stops", len(e.Calls("stop")), 1)
			await(e, e.a, api.OpDecisions, 0, "reason=new kernel")
		},
		noQuorum: needsQuorum,
	},
	"failover": {
		given:    steps{running(block("db", "b a", manual)), killB},
		request:  moveDB,
		refusals: []refusal{{api.MoveRequest{Service: "nope"}, noService}, {api.MoveRequest{Service: "db", To: "b"}, refused("b is unreachable")}},
		plan:     want{"plan.order~failover of db from b"},
		success:  want{"to=a", "decision~D-"},
		effect:   runsOn("a"),
		noQuorum: needsQuorum,
	},
	"failback": {
		given:    steps{db(), switchToB},
		request:  moveDB,
		refusals: []refusal{{api.MoveRequest{Service: "nope"}, noService}, {api.MoveRequest{Order: stale, Service: "db"}, moved}},
		plan:     want{"plan.order~b to a"},
		success:  want{"from=b", "to=a", "epoch=3"},
		effect:   runsOn("a"),
		noQuorum: needsQuorum,
	},
	"force": {
		given:   steps{lostWrites},
		request: func(e *env) any { return forceToA(e) },
		refusals: []refusal{
			{api.ForceRequest{Service: "db", To: "nope"}, misuse("nope")},
			{func(e *env) any { r := forceToA(e); r.AcceptLoss = false; return r }, refused("--accept-loss")},
			{func(e *env) any { r := forceToA(e); r.VerifiedOff = nil; return r }, refused("not confirmed that b is powered off")},
			{func(e *env) any { r := forceToA(e); r.VerifiedOff = []string{"w"}; return r }, refused("not confirmed that b is powered off")},
			{func(e *env) any { r := forceToA(e); r.Base = 1; return r }, fails(api.CodeMoved)},
		},
		plan:     want{"plan.order=forced failover of db, b to a", "plan.verified_off=b", "plan.risk.unknown=true"},
		success:  want{"to=a", "decision~D-"},
		effect:   shows(api.OpDecisions, 0, "kind=force"),
		then:     func(e *env) { e.awaitRunning("db", "a"); e.awaitFile(e.a, "shared") },
		noQuorum: needsQuorum,
	},
	"approve": {
		given: steps{running(block("db", "b a", manual), block("web", "a b"),
			block("mail", "b a", manual, `approvers = ["alice"]`)), killB},
		request: api.ApproveRequest{Service: "db", Yes: true},
		refusals: []refusal{{api.ApproveRequest{Service: "web", Yes: true}, refused("no failover is waiting")},
			{api.ApproveRequest{Service: "mail", Yes: true}, fails(api.CodeDenied, "approvers: alice")}},
		plan:     want{"plan.order=approve the failover of db from b"},
		success:  want{"to=a"},
		effect:   runsOn("a"),
		then:     func(e *env) { e.equal("the node of mail", e.RunsOn("mail"), "") },
		noQuorum: needsQuorum,
	},
	"service:start": {
		given:    steps{db(), stopDB, pass(time.Second)},
		request:  onDB,
		refusals: []refusal{unknownService},
		plan:     want{"plan.order~start db"},
		success:  want{"text~db is active on a"},
		effect:   runsOn("a"),
		noQuorum: needsQuorum,
	},
	"service:stop": {
		given:    steps{db(withVIP)},
		request:  onDB,
		refusals: []refusal{unknownService, {api.ServiceRequest{Order: stale, Service: "db"}, moved}},
		plan:     want{"plan.order~stop db"},
		success:  want{"text~stopped on all nodes"},
		effect:   func(e *env) bool { return e.RunsOn("db") == "" && !e.a.Answers(address) },
		then:     until("services[db].state=stopped", "services[db].operator_state.by=root"),
		noQuorum: needsQuorum,
	},
	"service:restart": {
		given:    steps{db()},
		request:  onDB,
		refusals: []refusal{unknownService},
		plan:     want{"plan.order~restart db"},
		success:  want{"text~restarted on a"},
		effect:   ran("start", 2),
		then:     until("services[db].active=a", "services[db].epoch=1"),
		noQuorum: needsQuorum,
	},
	"service:clear": {
		given:    steps{held},
		request:  onDB,
		refusals: []refusal{unknownService},
		plan:     want{"plan.order~clear db"},
		success:  want{"text~is cleared"},
		effect:   inStatus("!services[db].state=held"),
		then:     func(e *env) { e.awaitRunning("db", "a") },
		noQuorum: needsQuorum,
	},
	"service:avoid": {
		given:    steps{db()},
		request:  api.ServiceRequest{Service: "db", Node: "a", ForMs: hour},
		refusals: []refusal{{api.ServiceRequest{Service: "db", Node: "w"}, notFound("w is not a node of db")}},
		plan:     want{"plan.order~keep db off a until"},
		success:  want{"text~avoid a until"},
		effect:   inStatus("services[db].avoids[a].by=root", "services[db].avoids[a].until~2000-01-01T01:00"),
		then:     func(e *env) { e.awaitRunning("db", "b") },
		noQuorum: needsQuorum,
	},
	"service:allow": {
		given:    steps{db(), do(api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionAvoid, Node: "b"})},
		request:  onDB,
		refusals: []refusal{unknownService},
		plan:     want{"plan.order~any of its nodes"},
		success:  want{"text~db may run on any"},
		effect:   inStatus("!services.avoids.node~", "services[db].standby=b"),
		noQuorum: needsQuorum,
	},
	"service:switchover-at": {
		given:    steps{db()},
		request:  func(*env) any { return moveIn(5 * time.Second) },
		refusals: []refusal{{func(*env) any { return moveIn(-time.Hour) }, misuse()}},
		plan:     want{"plan.order~schedule a switchover of db to b"},
		success:  want{"text~will be switched over to b"},
		effect:   inStatus("services[db].switchover_at.to=b"),
		then: func(e *env) {
			time.Sleep(4 * time.Second)
			e.equal("the node before the time", e.RunsOn("db"), "a")
			e.awaitStatus(e.a, "services[db].active=b", "!services[db].switchover_at.to~")
		},
		noQuorum: needsQuorum,
	},
	"service:switchover-cancel": {
		given:    steps{db(), func(e *env) { bubble.Do(e.a, api.OpService, moveIn(time.Hour)) }},
		request:  onDB,
		refusals: []refusal{unknownService},
		plan:     want{"plan.order~cancel the switchover of db"},
		success:  want{"text~is canceled"},
		effect:   inStatus("!services[db].switchover_at.to~"),
		noQuorum: needsQuorum,
	},
	"pause": {
		given:    steps{db()},
		request:  api.PauseRequest{Service: "db", ForMs: 2 * hour},
		refusals: []refusal{{api.PauseRequest{Service: "nope"}, noService}, {api.PauseRequest{Order: stale, All: true}, moved}},
		plan:     want{"plan.order~pause db"},
		success:  want{"text~paused for db"},
		effect:   inStatus("services[db].paused_until~2000-01-01T02:00", "services[db].protection_reasons=paused"),
		noQuorum: needsQuorum,
	},
	"resume": {
		given:    steps{db(), do(api.OpPause, api.PauseRequest{All: true})},
		request:  api.PauseRequest{Service: "db"},
		refusals: []refusal{{api.PauseRequest{Service: "nope"}, noService}},
		plan:     want{"plan.order~resume db"},
		success:  want{"text~resumed for db"},
		effect:   inStatus("!services[db].paused_until~", "services[db].protection=protected"),
		noQuorum: needsQuorum,
	},
}

// held lets db use up its only failover, and then lose its node under the leader of an earlier release.
func held(e *env) {
	paris(e)
	e.a.Apply("cluster {\nprofile = \"normal\"\nmax_failovers = 1\n}\n" + block("db", "a b"))
	settled(e)
	e.Isolate(e.a)
	e.awaitRunning("db", "b")
	e.Heal()
	e.awaitStatus(e.a, "services[db].active=b")
	e.a.Hold("db")
	killB(e)
	e.awaitStatus(e.a, "services[db].state=held")
}
