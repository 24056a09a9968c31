package node

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// grant reports a committed move of a service from b to a, which began two seconds ago.
func (r *rig) grant(id uint64, d state.Decision) {
	d.From, d.To, d.OrderedBy, d.Steps = "b", "a", "policy", []state.Step{{Us: 2e6}}
	r.n.noteMove(&state.Command{At: time.Now().UnixMilli(), Grant: new(state.Grant), Decision: &d},
		state.Outcome{Result: lock.Accepted, Decision: id, Epoch: 2})
}

func TestIncidentOfAFailoverHasItsMeasuredOutage(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		r.serveDB("")
		r.grant(77, state.Decision{Kind: "failover", Service: "db"})
		n.noteDecision(&state.Command{Decision: &state.Decision{ID: 77, ReadyMs: 1500}}, state.Outcome{})
		all, err := n.operator.Reporter.Incidents(n.ctx, api.IncidentQuery{Local: true, Full: true})
		r.must(err)
		r.equal("incidents", len(all), 1)
		db := all[0].Services[0]
		if db.Decision != api.DecisionID(77) || !db.Measured || db.OutageMs.D() != 1500*time.Millisecond ||
			time.Since(db.Began.Time).Round(time.Second) != 2*time.Second {
			r.Errorf("got %+v", db)
		}
	})
}

func TestIncidentReasonOfEachKindOfMove(t *testing.T) {
	for kind, want := range map[string]incident.Reason{"site-failover": incident.SiteLost, "drain": incident.Planned,
		"failover": incident.NodeLost} {
		if got := reasonOf(&state.Decision{Kind: kind, OrderedBy: "policy", From: "a", To: "b"}); got != want {
			t.Errorf("%s: got %v, want %v", kind, got, want)
		}
	}
}

// The texts are literal, because releases have stored them.
func TestIncidentReasonOfAnAutomaticSwitchover(t *testing.T) {
	for reason, want := range map[string]incident.Reason{
		"a reported itself unhealthy: it is late":      incident.NodeOverloaded,
		"a accuses itself: it is late":                 incident.NodeOverloaded,
		"the daemon on a is shutting down":             incident.Planned,
		"hanode on a is being stopped":                 incident.Planned,
		"rollback of the failback":                     incident.RolledBack,
		"users requires db, which is not healthy on a": incident.ServiceFailed,
	} {
		d := &state.Decision{Kind: "switchover", OrderedBy: "policy", From: "a", To: "b", Reason: reason}
		d.NoteGrant(state.CauseGaveUp, time.Second)
		if got := reasonOf(d); got != want {
			t.Errorf("%s: got %v, want %v", reason, got, want)
		}
	}
}

func TestAlarmFailedOverLastsUntilItIsAcknowledged(t *testing.T) {
	withMember(t, func(r *rig, _ *Node) {
		for i, name := range []string{"db", "web"} {
			r.host(cluster.ServiceSpec{Name: name})
			r.grant(uint64(i+1), state.Decision{Kind: "failover", Service: name})
		}
		r.commit(state.Command{AckAlarm: &state.AlarmAck{Code: alarm.FailedOver.Code, Object: "db"}})
		r.wantAlarm(alarm.FailedOver, "web")
		r.commit(state.Command{AckAlarm: &state.AlarmAck{Code: alarm.FailedOver.Code}})
		r.wantNoAlarm(alarm.FailedOver)
	})
}

func TestEventsOfAlarmsAreRecordedOnceEach(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.recordEvents)
		n.raise(alarm.WatchdogFailed, "a", "first cause")
		n.raise(alarm.AlertBroken, "pager", "second cause")
		r.until("an event", func() bool { n.keepStatus(n.ctx); return r.events("first cause") > 0 })
		r.equal("events", []int{r.events("first cause"), r.events("second cause")}, "[1 1]")
	})
}

func TestEventsOfACrashLoopAreRecordedOncePerMinute(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		for _, want := range []int{1, 1, 2} {
			n.recordEvent(state.Event{Kind: "process-restarted", Object: "db", Severity: "warn", Text: "it crashed"})
			r.equal("events", r.events("it crashed"), want)
			pass(eventEvery / 2)
		}
	})
}

func TestDecisionOfATenureGetsAllOfItsSteps(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		s := r.serveDB("")
		r.contains(n.moved(n.ctx, s.No, s.Epoch()), "Kind:start", "To:a")
		r.equal("the move of a future epoch", n.moved(n.ctx, s.No, s.Epoch()+1), nil)
		r.equal("waiters have seen the log", n.news.Reached(1), true)
		r.must(n.operator.Reporter.SaveMoves())
		saved, err := os.ReadFile(filepath.Join(n.dir.Path, "last-moves.json"))
		r.must(err)
		r.contains(string(saved), `"db"`)
		_, err = n.orders.give(n.ctx, n.m, &decide.Order{Service: s.No, What: "switchover", To: "nowhere"})
		r.contains(err, "nowhere")
		r.equal("the site of arrival", n.arrivedAt("db", s.Epoch()), "")
		for i := range cap(n.recording) + 1 {
			step := fmt.Sprint("step ", i)
			n.record("db", state.Decision{Steps: []state.Step{{What: step}}})
			pass(100 * time.Millisecond)
			st := n.m.Snapshot().State()
			r.contains(st.Decision(st.Service(s.No).LastMove).Steps, step)
		}
	})
}

func TestDecisionTimelineReturnsItsLastErrorAtTheTimeout(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	fail := func(context.Context, *state.Command) (state.Outcome, error) { return state.Outcome{}, io.EOF }
	if err := commitTimeline(ctx, fail, state.Decision{}); err != io.EOF {
		t.Errorf("got %v", err)
	}
}

func TestAlarmIsSentAfterItsReviewAndRepeatedUntilItIsAcknowledged(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile, n.alerts.Run)
		r.applySpec("alert \"pager\" {\n exec = [\"/bin/true\", \"page\"]\n severity = \"info\"\n repeat = \"5s\"\n}\n")
		n.raise(alarm.WatchdogFailed, "a", "no device")
		n.foldAlarms()
		pass(time.Second)
		r.equal("alerts", r.took("exec page"), 1)
		r.until("the alert is repeated", func() bool { return r.took("exec page") > 0 })
		r.commit(state.Command{AckAlarm: &state.AlarmAck{Code: alarm.WatchdogFailed.Code, Object: "a"}})
		pass(20 * time.Second)
		r.equal("alerts after the acknowledgment", r.took("exec page"), 0)
	})
}

func TestIncidentTakesAMissedForceFromTheLog(t *testing.T) {
	for _, x := range []struct {
		movesAgain bool
		later      int // decisions, which displace the force from the log
		want       string
	}{{false, 0, "writes that only b has"}, {true, 0, "writes that only b has; later, "}, {true, 300, "missed; later, "}} {
		withMember(t, func(r *rig, n *Node) {
			r.grant(77, state.Decision{Kind: "failover", Service: "db", Lost: "no acknowledged writes"})
			r.commit(state.Command{Decision: &state.Decision{Kind: "force", Service: "db", From: "b", To: "a", EpochFrom: 2, EpochTo: 3,
				Lost: "writes that only b has", Sentence: "db was forced to a"}})
			for range x.later {
				r.commit(state.Command{Decision: &state.Decision{Kind: "in-sync", Service: "web"}})
			}
			n.incidents.With(func(tr *incident.Tracker) {
				now := time.Now()
				if x.movesAgain {
					tr.Moved(incident.Move{Service: "db", From: "a", To: "a", Epoch: 4, Zero: now, Lost: "writes that were not fsynced"}, now)
				} else {
					tr.Observe(&api.Status{At: api.At(now), Cluster: api.Cluster{Quorum: true, Votes: api.Votes{Total: 1}},
						Services: []api.Service{{Name: "db", State: api.StateActive, Epoch: 3}}}, nil)
				}
				in := tr.List(api.IncidentQuery{Full: true}, now)[0]
				if r.contains(in.Lost, x.want); x.later == 0 {
					r.contains(in.Timeline, "db was forced to a.")
				}
			})
		})
	}
}
