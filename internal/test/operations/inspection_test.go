package operations

import (
	"bytes"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var inspectionRows = map[string]row{
	"version": {
		given:    steps{paris},
		success:  want{"version=1.0.0", "node=a", fmt.Sprint("feature_level=", state.FeatureLevel)},
		noQuorum: want{"version=1.0.0"},
	},
	"status": {
		given: steps{db(withVIP, withCheck)},
		success: want{"source=live", "node=a", "cluster.name=paris", "cluster.protection=protected", "cluster.votes.heard=3",
			"cluster.votes.needed=2", "cluster.profile=normal", "cluster.lease_ms=600", "cluster.spec_version=1",
			"members[w].role=witness", "members[b].vote=true", "members[b].links.state=up", "members[b].version=1.0.0",
			"services[db].active=a", "services[db].standby=b", "services[db].if_active_fails=automatic failover to b",
			"services[db].identity.state=announced", "services[db].processes[main].state=running",
			"services[db].checks[ping].state=ok", "services[db].last_move.kind=start", "headline.clients=served"},
		noQuorum: want{"source=local", "cluster.quorum=false", "cluster.votes.heard=1", "cluster.leader=", "cluster.awaiting~2 of 3",
			"members[b].state=silent", "services[db].protection=down", "services[db].active=", "headline.cause=quorum"},
	},
	"explain": {
		given:    steps{failedOver},
		request:  "db",
		refusals: []refusal{{"nope", notFound("nope")}, {"D-999", notFound("D-999")}},
		success: want{"kind=service", "decision.kind=failover", "decision.from=b", "decision.to=a", "decision.ordered_by=policy",
			"decision.time_line.kind=promise", "decision.time_line.kind=grant", "decision.time_line.kind=ready", "decision.lease_ms=600"},
		noQuorum: want{"service.protection=down", "sentence~quorum"},
	},
	"events": {
		given:    steps{failedOver},
		request:  api.EventQuery{Service: "db"},
		success:  want{"kind=granted", "service=db", "!service=", "decision~D-"},
		noQuorum: want{"kind=granted"},
	},
	"decisions": {
		given:    steps{db(), do(api.OpPause, api.PauseRequest{Order: api.Order{Reason: "new disks"}, Service: "db"})},
		request:  1,
		success:  want{"kind=pause", "ordered_by=root", "reason=new disks", "!kind=start"},
		noQuorum: want{"kind=pause"},
	},
	"wait": {
		given:   steps{db()},
		request: api.WaitRequest{Service: "db", For: api.WaitProtected},
		refusals: []refusal{{api.WaitRequest{Service: "db", For: "nope"}, misuse("nope")},
			{api.WaitRequest{Service: "nope", For: api.WaitActive}, noService}},
		success:  want{"text~protected"},
		noQuorum: fails(api.CodeTimeout),
	},
	"debug bundle": {
		given:    steps{db()},
		success:  want{"[status.json].content~paris", "content~goroutine", "!content~PRIVATE KEY"},
		noQuorum: want{"[status.json].content~paris"},
	},
	"alarm list": {
		given:    steps{failedOver},
		success:  want{"[failed-over].object=db", "[failed-over].acked_by=", "!code=no-quorum"},
		noQuorum: want{"[failed-over].object=db"},
	},
	"incident list": {
		given:    steps{failedOver},
		request:  api.IncidentQuery{Service: "db", Full: true},
		success:  want{"cause=node", "object=b", "affected=1", "services[db].to=a", "recorded_by=a"},
		noQuorum: want{"cause=node", "object=b"},
	},
	"incident show": {
		given:    steps{failedOver},
		request:  func(e *env) any { return e.a.Status().Incidents[0].ID },
		refusals: []refusal{{"NOPE", notFound("NOPE")}},
		success:  want{"title~b is unreachable", "services[db].from=b", "services[db].to=a", "services[db].decision~D-"},
		noQuorum: want{"object=b"},
	},
	"check list": {
		given:    steps{db(withCheck)},
		success:  want{"[ping].service=db", "[ping].kind=exec", "[ping].node=a", "[ping].state=ok"},
		noQuorum: want{"[ping].service=db", "!state=ok"},
	},
	"spec show": {
		given:    steps{db(), db(manual)},
		request:  uint64(1),
		refusals: []refusal{{uint64(9), notFound("9")}},
		success:  want{"version=1", "by=root", "text=" + header + block("db", "a b")},
		noQuorum: want{"version=1"},
	},
	"spec log": {
		given:    steps{db(), db(manual)},
		success:  want{"version=1", "version=2", "by=root", "summary~failover"},
		noQuorum: want{"version=2"},
	},
	"service logs": {
		given:   steps{db(), switchToB},
		request: api.OutputQuery{Service: "db"},
		refusals: []refusal{{api.OutputQuery{Service: "nope"}, noService},
			{api.OutputQuery{Service: "db", Node: "nope"}, notFound("nope")},
			{api.OutputQuery{Service: "db", Process: "nope"}, notFound("nope")}},
		success:  want{"lines[a].text~started as active", "lines[b].process=main", "!missing.node~"},
		noQuorum: want{"lines[a].text~started as active", "missing.node=b"},
	},
	"availability": {
		given:    steps{db(), pass(3 * time.Second)},
		request:  api.AvailabilityQuery{Service: "db", Days: 1, Daily: true},
		refusals: []refusal{{api.AvailabilityQuery{Service: "nope"}, noService}, {api.AvailabilityQuery{Days: 91}, misuse("90")}},
		success:  want{"node=a", "services[db].days.date=2000-01-01", "!services[db].up_ms=0", "!services.latest_outages.ongoing=true"},
		noQuorum: want{"services[db].up_ms~", "!services[db].up_ms=0"},
	},
	"availability history": {
		given:    steps{db(), thirdNode, pass(2 * time.Second)},
		request:  api.HistoryQuery{Services: []string{"db", "nope"}},
		success:  want{"services.db~", "!services.db=", "!services.nope~"},
		noQuorum: want{"services.db~"},
	},
	"simulate": {
		given:    steps{db()},
		request:  api.SimulationRequest{Text: block("web", "b a")},
		refusals: []refusal{{api.SimulationRequest{Text: "nope"}, fails(api.CodeInvalid)}},
		success:  want{"node=a", "spec.services.name=web", "!state=", "rtt_ms.b~0.2", "start_ms.db~"},
		noQuorum: want{"node=a", "!state="},
	},
	"validate": {
		given: steps{db(), thirdNode},
		request: func(e *env) any {
			compiled := bytes.ReplaceAll(e.a.State().Spec.Compiled, []byte("/bin/true"), []byte("/bin/nope"))
			return api.ValidateRequest{Compiled: compiled, Services: []string{"db"}}
		},
		refusals: []refusal{{api.ValidateRequest{Compiled: []byte("nope")}, misuse()}},
		success:  want{"node=a", "problems[db].what~/bin/nope"},
		noQuorum: want{"problems[db].what~/bin/nope"},
	},
	"verify": {
		given:    steps{unlicensed("b")},
		refusals: []refusal{{api.VerifyRequest{Service: "nope"}, noService}},
		success:  want{"cluster=paris", "scheduled=false", "checks.findings[b].text~license expired", "!checks.findings[a].text~license expired"},
		noQuorum: want{"checks.findings[b].text~b is unreachable"},
	},
	"verify last": {
		given:    steps{unlicensed("b"), func(e *env) { bubble.Do(e.b, api.OpVerify, api.VerifyRequest{}) }},
		success:  want{"node=b", "checks.findings[b].text~license expired"},
		noQuorum: want{"node=", "!at~"},
	},
	"verify facts": {
		given:    steps{unlicensed("a"), thirdNode},
		request:  api.VerifyFactsRequest{Services: []string{"db"}},
		success:  want{"Services.db.Active=true", "Services.db.User.license.value.Code=1"},
		noQuorum: want{"Services.db.User.license.value.Code=1"},
	},
	"verify schedule": {
		given:   steps{db(), thirdNode},
		request: api.VerifySchedule{Revision: 7, Open: []api.VerifyFinding{{Check: "license", State: api.VerifyFail, Member: "b"}}},
		success: want{"revision=7", "open[b].check=license"},
		effect: func(e *env) bool {
			kept, err := api.OpVerifySchedule.Get(e.Context(), e.c.ClientOf(e.a), api.VerifySchedule{})
			return err == nil && kept.Revision == 7
		},
		then:     until("alarms[verify-failed].object=license/b"),
		noQuorum: want{"revision=7"},
	},
}

func pass(d time.Duration) step { return func(*env) { time.Sleep(d) } }

// failOn makes a program fail on one node.
func (e *env) failOn(name, program, output string) {
	e.OnProgram(program, func(c bubble.Call) (int, string) {
		if c.Node == name {
			return 1, output
		}
		return 0, ""
	})
}

// unlicensed gives db a verification that fails on one node.
func unlicensed(name string) step {
	return func(e *env) {
		e.failOn(name, "license", "license expired")
		db(`verify "license" {`, `exec = ["/bin/true", "license"]`, "before_move = true", "}")(e)
	}
}
