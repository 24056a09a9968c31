package operations

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var (
	ping         = api.CheckRequest{Service: "db", Check: "ping"}
	unknownCheck = []refusal{{api.CheckRequest{Service: "db", Check: "nope"}, notFound("nope")}}
	alice        = api.OperatorRequest{Name: "alice", Role: "operate"}
)

func olderLevel(e *env) { e.Level = state.FeatureLevel - 1 }

var upkeepRows = map[string]row{
	"alarm ack": {
		given:    steps{db(), killB, until("alarms.code=node-silent")},
		request:  api.AckRequest{Code: "node-silent", Object: "b"},
		refusals: []refusal{{api.AckRequest{Code: "nope"}, notFound("nope")}, {api.AckRequest{Code: "node-silent", Object: "a"}, notFound()}},
		plan:     want{"plan.order~node-silent"},
		success:  want{"text~acknowledged"},
		effect:   inStatus("alarms[node-silent].acked_by=root"),
		noQuorum: needsQuorum,
	},
	"incident ack": {
		given:    steps{failedOver},
		request:  func(e *env) any { return api.IncidentAckRequest{ID: e.a.Status().Incidents[0].ID} },
		refusals: []refusal{{api.IncidentAckRequest{ID: "NOPE"}, notFound("NOPE")}},
		plan:     want{"plan.order~acknowledge"},
		success:  want{"text~acknowledged"},
		effect:   shows(api.OpIncidents, api.IncidentQuery{Local: true}, "acked_by=root"),
		then:     until("!alarms.code=failed-over"),
		noQuorum: needsQuorum,
	},
	"alert test": {
		given:    steps{db(withAlert)},
		request:  api.AlertRequest{Name: "db/pager"},
		refusals: []refusal{{api.AlertRequest{Name: "nope"}, notFound("nope")}},
		plan:     want{"plan.order~test"},
		success:  want{"text~pager"},
		effect:   func(e *env) bool { return e.paged("test") },
		noQuorum: want{"text~pager"},
	},
	"check:run": {
		given: steps{db(withCheck), switchToB, func(e *env) {
			e.OnProgram("ping", func(c bubble.Call) (int, string) { return 0, "pong from " + c.Node })
		}},
		request:  ping,
		refusals: unknownCheck,
		plan:     want{"plan.order~ping"},
		success:  want{"text~pong from b"},
		noQuorum: want{"text~pong from a"},
	},
	"check:pause": {
		given:    steps{db(withCheck)},
		request:  ping,
		refusals: unknownCheck,
		plan:     want{"plan.order~ping"},
		success:  want{"text~paused"},
		effect:   shows(api.OpChecks, api.None{}, "[ping].paused_by=root", "[ping].paused_until~2000-01-01T01:00"),
		then: func(e *env) {
			e.failOn("a", "ping", "timeout")
			time.Sleep(10 * time.Second)
			e.equal("starts", len(e.Calls("start")), 1)
			e.awaitStatus(e.a, "services[db].checks[ping].state=paused")
		},
		noQuorum: needsQuorum,
	},
	"check:resume": {
		given:    steps{db(withCheck), do(api.OpCheck, api.CheckRequest{Service: "db", Check: "ping", Action: api.CheckPause})},
		request:  ping,
		refusals: unknownCheck,
		plan:     want{"plan.order~resume check db/ping"},
		success:  want{"text~is resumed"},
		effect:   shows(api.OpChecks, api.None{}, "!paused_by=root"),
		then:     until("services[db].checks[ping].state=ok"),
		noQuorum: needsQuorum,
	},
	"upgrade status": {
		given: steps{db(), func(e *env) {
			e.b.Stop()
			e.b.Version = "0.9.0"
			e.b.Start()
		}, until("members[b].version=0.9.0"), settled},
		success:  want{"members[a].version=1.0.0", "members[b].version=0.9.0", "order=b", "!order=w"},
		noQuorum: want{"members[b].state=silent"},
	},
	"upgrade finish": {
		given:    steps{olderLevel, paris},
		refusals: []refusal{{api.UpgradeRequest{Order: stale}, moved}},
		plan:     want{fmt.Sprint("plan.order~", state.FeatureLevel)},
		success:  want{"decision~D-"},
		effect:   inStatus(fmt.Sprint("cluster.feature_level=", state.FeatureLevel)),
		noQuorum: needsQuorum,
	},
	"backup": {
		given:    steps{db()},
		success:  want{"content~PRIVATE KEY", `content~service "db"`},
		noQuorum: want{`content~service "db"`},
	},
	"cert status": {
		given:    steps{paris},
		success:  want{"members[a].state=ok", "members[w].role=witness", "members[w].until~200", "!members.serial=", "!ca_fingerprint="},
		noQuorum: want{"members[b].state=ok"},
	},
	"cert renew": {
		given:    steps{paris, func(e *env) { e.saved = e.a.State().MemberByName("w").Serial }},
		request:  api.CertRequest{Member: "w"},
		refusals: []refusal{{api.CertRequest{Member: "nope"}, noMember}},
		plan:     want{"plan.order~certificate of w"},
		success:  want{"text~renewed 1 of 1"},
		effect:   func(e *env) bool { return e.a.State().MemberByName("w").Serial != e.saved },
		noQuorum: needsQuorum,
	},
	"key rotate": {
		given:    steps{paris, func(e *env) { e.saved = string(e.a.State().GossipKeys[0].Key) }},
		refusals: []refusal{{api.KeyRequest{Order: stale}, moved}},
		plan:     want{"plan.order~key"},
		success:  want{"text~key"},
		effect: func(e *env) bool {
			keys := e.a.State().GossipKeys
			return len(keys) == 1 && string(keys[0].Key) != e.saved
		},
		noQuorum: needsQuorum,
	},
	"operator list": {
		given:    steps{paris, do(api.OpOperatorCreate, alice)},
		success:  want{"[alice].role=operate", "[alice].by=root"},
		noQuorum: want{"[alice].role=operate"},
	},
	"operator create": {
		given:   steps{paris},
		request: alice,
		refusals: []refusal{{api.OperatorRequest{Name: "alice", Role: "nope"}, misuse("nope")},
			{api.OperatorRequest{Name: "a b", Role: "read"}, misuse()}},
		success:  want{"name=alice", "role=operate", "file~PRIVATE KEY"},
		effect:   shows(api.OpOperators, api.None{}, "[alice].role=operate"),
		noQuorum: needsQuorum,
	},
	"operator remove": {
		given:    steps{paris, do(api.OpOperatorCreate, alice)},
		request:  alice,
		refusals: []refusal{{api.OperatorRequest{Name: "nope"}, refused("nope")}},
		plan:     want{"plan.order~alice"},
		success:  want{"text~alice"},
		effect:   shows(api.OpOperators, api.None{}, "!name=alice"),
		noQuorum: needsQuorum,
	},
}

// paged reports whether the alert has received a text.
func (e *env) paged(text string) bool {
	return slices.ContainsFunc(e.Calls("pager"), func(c bubble.Call) bool { return strings.Contains(c.Input, text) })
}
