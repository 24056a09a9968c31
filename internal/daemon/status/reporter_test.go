package status

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func TestQuorumAndAdmissionOfTheCluster(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { st := r.status(); return show(st.Source, st.Cluster) })
	when("healthy", nil, "live {Name:paris", "Protection:protected Quorum:true Votes:{Heard:3 Total:3 Needed:2} Leader:a",
		"!NotAdmitted:", "!Awaiting:", "!MissingAddresses:", "!Partitions:")
	when("two voters", func(r *rig) { r.desire("stop"); r.SetVoters("a", "b") }, "Protection:degraded")
	when("first heartbeat after a restart", func(r *rig) { r.Step(decide.Received{From: 2, Frame: &decide.Beat{Inc: 2}}) }, "!Partitions:")
	when("partition", (*rig).partition, "Partitions:[[a b]]")
	when("no quorum", func(r *rig) { r.Down("b", "w") }, "local {", "Protection:down", "Awaiting:b or w (2 of 3 votes needed)",
		"MissingAddresses:[192.0.2.1]", "QuorumLostAt:1999-12-31 23:59:00", "!Leader:")
	restart := func(r *rig) { r.Edit(func(st *state.State) { *st = state.State{} }) }
	when("restarted", restart, "Name:from-disk Protection:unknown", "Awaiting:a leader. Members", "!Profile:")
	when("restarted alone", func(r *rig) {
		restart(r)
		r.links[0].Up, r.links[1].Up = false, false
		r.links = []link.LinkState{r.links[1], r.links[0], r.links[0]}
	}, "Awaiting:b at 192.0.2.2:7400 or w at 192.0.2.3:7400. Members")
	pending := func(r *rig) { r.Edit(func(st *state.State) { st.Group.Admitted[1].Inc = 0 }) }
	when("not admitted", func(r *rig) { pending(r); r.SetLeader("b") }, "a can open a TCP connection to b at 192.0.2.2:7400")
	when("not admitted without a leader", func(r *rig) { pending(r); r.SetLeader("") }, "No leader is known yet")
	when("one-way link", func(r *rig) { pending(r); r.links[0].Up = false },
		"heartbeats from b at 192.0.2.2:7400, but cannot connect")
	when("refused", func(r *rig) { pending(r); r.raise(alarm.NotAdmitted.Code, "", "") }, "The cluster refused this node")
}

func TestStateOfAMember(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		all, err := r.reporter.Members(r.t.Context())
		return result(all[1], err)
	})
	when("up", nil, "Name:b Role:node Site:paris State:up Vote:true", "Advertise:192.0.2.2:7400",
		"Links:[{Address:192.0.2.2:7400", "State:up}]", "!Operator:")
	when("down", func(r *rig) { r.Down("b"); r.links[0].Up = false }, "State:silent", "HeardMs:1m0s", "State:down}]")
	when("drained", func(r *rig) { r.drain("b") }, "State:drained Vote", "Operator:{State:drained}")
	when("draining", func(r *rig) { r.drain("b"); r.Grant("db", "b") }, "State:draining")
	when("joining", func(r *rig) { r.SetVoters("a") }, "State:joining", "!Vote:")
	when("removed", func(r *rig) { r.EditMember("b", func(m *state.Member) { m.Removed = true }) }, "Name:w")
	when("clock", func(r *rig) { r.health = []membership.Health{{Member: 2, Known: true, ClockOffset: time.Second}} },
		"ClockOffsetMs:1s")
	when("its own links", func(r *rig) {
		r.answer(api.Status{Members: []api.Member{{Name: "b"}, {Name: "w", Links: []api.Link{{State: "down"}}}}})
	}, "Reaches:[w:[{State:down}]]")
}

func TestAlarmsOfAllNodesAreListed(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return result(r.reporter.Alarms(r.t.Context())) })
	when("own", func(r *rig) { r.raise("hot", "db", "too hot") }, "Text:too hot Member:a")
	when("unlisted", func(r *rig) { r.raise("hot", "db", ""); r.alarms[0].Listed = false }, "!hot")
	when("of b", func(r *rig) { r.answer(api.Status{Alarms: []api.Alarm{{Code: "cold"}}}) }, "[{Code:cold Member:b}]")
	when("acknowledged", func(r *rig) {
		r.raise("hot", "db", "")
		r.Apply(&state.Command{AckAlarm: &state.AlarmAck{Code: "hot", Who: "alice", At: time.Now().UnixMilli()}})
	}, "AckedBy:alice")
}

func TestALocalStatusAsksNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSiteRig(t)
		requests := daemontest.Answer(r.Node("b"), api.OpStatus, &api.Status{Node: "b"}, nil)
		expect(t, result(r.reporter.Status(t.Context(), api.StatusQuery{Local: true})), "Source:local",
			api.ReasonRemoteUnknown, "Headline:")
		synctest.Wait()
		if len(requests()) > 0 || r.surveys.Load() > 0 {
			t.Errorf("%d requests and %d surveys", len(requests()), r.surveys.Load())
		}
		expect(t, show(r.reporter.StatusOf(t.Context(), "b"), requests()), "{Node:b", "[{Local:true}]")
	})
}

func TestAStoppedDaemonReportsAnErrorInsteadOfAnEmptyCluster(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	b := r.reporter
	expect(t, result(b.Leader(ctx)), "{Leader:a Term:7}")
	expect(t, result(DataOf(r.Snapshot(), "db")), "InSync:[a b] Active:a")
	expect(t, result(DataOf(r.Snapshot(), "web")), "error(not-found)")
	r.Stop(io.EOF)
	for _, got := range []string{result(b.Leader(ctx)), result(b.Alarms(ctx)), result(b.Members(ctx)), result(b.Explain(ctx, "")),
		result(b.Incident(ctx, "")), result(DataOf(r.Snapshot(), "db")), result(nil, b.UntilService(ctx, "db", nil, nil)),
		result(b.Wait(ctx, api.WaitRequest{For: api.WaitActive}, nil))} {
		expect(t, got, "error(failed) EOF")
	}
}

func TestEventsAreListedAndFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		list := func(q api.EventQuery) string {
			var got []string
			err := r.reporter.Events(t.Context(), q, func(e api.Event) error { got = append(got, e.Text+e.Decision); return nil })
			return result(got, err)
		}
		record := func(text string) { r.Apply(&state.Command{Event: &state.Event{Object: "db", Text: text}}) }
		record("one")
		r.Apply(&state.Command{Event: &state.Event{Object: "db", Text: "two "}, Decision: &state.Decision{Kind: "first"}})
		expect(t, list(api.EventQuery{Service: "db"}), "[one two D-1]")
		time.AfterFunc(time.Second, func() { record("three"); record("four") })
		expect(t, list(api.EventQuery{Limit: 1, Follow: true, Until: api.At(time.Now().Add(time.Minute))}),
			"[two D-1 three four]")
		if err := r.reporter.Events(t.Context(), api.EventQuery{Follow: true}, func(api.Event) error { return io.EOF }); err != io.EOF {
			t.Errorf("after the client has gone: %v", err)
		}
		r.decide(state.Decision{Kind: "second"})
		expect(t, result(r.reporter.Decisions(t.Context(), 0)), "first", "second")
		expect(t, result(r.reporter.Decisions(t.Context(), 1)), "!first", "second")
	})
}

func TestTheLastMoveOfADeletedServiceIsNotSaved(t *testing.T) {
	r, dir := newRig(t), t.TempDir()
	r.reporter.Moves = OpenMoves(dir)
	r.recordMove(state.Decision{Sentence: "b failed"})
	r.reporter.Moves.Applied(r.State(), 1)
	r.ApplySpec(daemontest.Web)
	expect(t, result(nil, r.reporter.SaveMoves()))
	expect(t, show(OpenMoves(dir).ByID(1)), "nil")
}

func TestAFailedSaveOfTheLastMovesIsRepeated(t *testing.T) {
	r, dir := newRig(t), filepath.Join(t.TempDir(), "missing")
	expect(t, result(nil, r.reporter.SaveMoves()))
	r.reporter.Moves = OpenMoves(dir)
	r.recordMove(state.Decision{Sentence: "b failed"})
	r.reporter.Moves.Applied(r.State(), 1)
	expect(t, result(nil, r.reporter.SaveMoves()), "error(failed) cannot save the last move")
	if err := errors.Join(os.Mkdir(dir, 0o700), r.reporter.SaveMoves()); err != nil {
		t.Fatal(err)
	}
	r.reporter.Moves.Applied(r.State(), 1)
	r.Stop(io.EOF) // its empty snapshot must not erase the file
	expect(t, result(nil, r.reporter.SaveMoves()))
	expect(t, show(OpenMoves(dir).ByID(1)), "b failed")
}
