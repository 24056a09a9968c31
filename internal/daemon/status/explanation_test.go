package status

import (
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/server"
)

func (r *rig) explain(target string) string {
	x, err := r.reporter.Explain(r.t.Context(), target)
	if err == nil {
		x.Service = nil // it repeats the status
	}
	return result(x, err)
}

func TestExplainFindsItsTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		expect(t, r.explain(""), "Kind:cluster Sentence:no decisions")
		r.reporter.Moves = OpenMoves(t.TempDir())
		r.recordMove(state.Decision{Sentence: "the last move"})
		r.reporter.Moves.Applied(r.State(), 1)
		r.decide(state.Decision{})
		r.decide(state.Decision{Sentence: "the newest", Outcome: "restored", Values: map[string]string{"possible_loss_ms": "1500"},
			Seen: []state.Seen{{What: "health", Answers: map[string]string{"w": "ok", "b": "bad"}},
				{What: "sync", Answers: map[string]string{"a": "yes"}}}})
		r.Edit(func(st *state.State) { st.Decisions = st.Decisions[2:] })
		r.raise("hot", "db", "too hot")
		r.ApplySpec(daemontest.Service("db", `group = "shop"`) + daemontest.Service("web", `group = "shop"`))
		for target, want := range map[string]string{
			"":                  "Kind:decision Sentence:the newest",
			"d-1":               "Kind:decision Sentence:the last move",
			"D-2":               "error(not-found) D-2 is no longer in the log",
			"D-4":               "error(not-found) no service, decision or alarm",
			"mail":              "error(not-found) no service, decision or alarm",
			"hot":               "Kind:alarm Sentence:too hot",
			alarm.DiskFull.Code: "is not active on any reachable node",
			"shop":              "Target:web Kind:service",
		} {
			expect(t, r.explain(target), want)
		}
		expect(t, r.explain("D-3"), "Failed:restored", "PossibleLossMs:1.5s",
			"Members:[a b w] Rows:[{What:health Values:[- bad ok]} {What:sync Values:[yes - -]}]")
	})
}

func TestExplainSaysWhyAServiceIsAsItIs(t *testing.T) {
	when := daemontest.Cases(t, newSiteRig, func(r *rig) string { return r.explain("db") + " site move: " + r.reporter.LastSiteMove("db") })
	when("moved", func(r *rig) { r.recordMove(state.Decision{Sentence: "b failed"}) },
		"service Sentence:b failed Decision:{ID:D-1", "!site move: D")
	when("moved long ago", func(r *rig) { r.edit(func(s *state.Service) { s.LastMove = 9 }) },
		"D-9, which is no longer in the history")
	when("divergent writes", func(r *rig) {
		r.recordMove(state.Decision{From: "a", To: "b", EpochFrom: 1, EpochTo: 2})
		r.here = &localService{copies: localCopies{status: server.Status{Aside: []server.Aside{{To: cluster.Position{Epoch: 1}, Operations: 2, Excludes: replication.AllAcknowledged}}}}}
	}, "SetAside:on a: 2 operations, never acknowledged")
	when("starting", func(r *rig) { r.unready("a") }, "Sentence:db is starting: the service is not ready")
	when("stopped", func(r *rig) { r.desire("stop") }, "Sentence:the service was stopped on request")
	when("fails everywhere", (*rig).flap, "Sentence:db is down: ")
	when("no quorum", func(r *rig) { r.Down("b", "w") }, "Sentence:this node has no quorum")
	when("held", func(r *rig) { r.loseActive(); r.desire("hold") },
		"Now:No reachable node is serving db. Reset the failover limit")
	when("standby lost", func(r *rig) { r.Down("b") }, "Now:db is active on a. If that node fails: DOWN until a returns (b is unreachable) Next")
	when("standby drained", func(r *rig) { r.drain("b") }, "(b is drained)")
	when("standby not ready", func(r *rig) { r.unready("b") }, "(b is not ready)")
	when("partition", func(r *rig) { r.partition(); r.links[0].Up = false }, "(b is up but not reachable from a)")
	when("volume full", func(r *rig) { r.raise(alarm.DiskFull.Code, "db", "") }, "Now:Writes are failing")
	when("lyon unreachable", func(r *rig) { r.siteDown = true }, "automatic failover to b. lyon is unreachable")
	when("arrived", (*rig).arrive, "service Sentence:lyon handed db over", "Related:[D-2]", "site move: D-1")
	when("handed over", func(r *rig) {
		r.away()
		r.decide(state.Decision{Kind: "site-switchover", To: "lyon", Outcome: "done", Sentence: "alice moved db"})
	}, "service Sentence:alice moved db")
	when("always away", (*rig).away, "site lyon owns db. The decision was recorded at that site")
	when("taken over", func(r *rig) {
		r.away()
		r.Apply(&state.Command{Event: &state.Event{Kind: "site-lost", Object: "db", Text: "lyon took db"}})
	}, "Sentence:lyon took db (reported to this site at")
}
