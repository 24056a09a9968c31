package status

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func (r *rig) openIncidents(dir string) *Incidents {
	r.reporter.IncidentLog = OpenIncidents(IncidentsConfig{Dir: dir, Self: "a", Log: slog.New(slog.DiscardHandler),
		Alarms: r.reporter.ActiveAlarms, State: r.State,
		Clear: func(code, _ string) {
			r.alarms = slices.DeleteFunc(r.alarms, func(a notify.Standing) bool { return a.Code == code })
		}})
	return r.reporter.IncidentLog
}

// failOver records that db has failed on b, and was ready on a 700 ms later.
func (r *rig) failOver() {
	r.reporter.IncidentLog.Moved(incident.Move{Service: "db", From: "b", To: "a", Reason: incident.ServiceFailed, Decision: "D-1", Epoch: 1, Zero: time.Now()})
	time.Sleep(time.Second)
	r.reporter.IncidentLog.Ready("D-1", 700*time.Millisecond)
	r.raise(alarm.FailedOver.Code, "db", "db failed over")
}

func TestAFailoverIsAnIncidentUntilItIsAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, ctx := newRig(t), t.Context()
		b, log := r.reporter, r.openIncidents(t.TempDir())
		expect(t, result(b.Incident(ctx, "")), "error(not-found) no reachable node has recorded")
		expect(t, result(b.Incidents(ctx, api.IncidentQuery{Service: "web"})), "error(not-found)")
		r.failOver()
		seen, _ := log.Review()
		expect(t, show(seen), alarm.FailedOver.Code)
		var events []string
		log.With(func(tr *incident.Tracker) {
			for e, ok := tr.NextEvent(); ok; e, ok = tr.NextEvent() {
				events = append(events, e.Kind)
				tr.Recorded(e)
			}
		})
		expect(t, show(events), api.EventAlarmRaised)

		st := r.status()
		in := &st.Incidents[0]
		expect(t, show(st.Alarms), "Incident:"+in.ID)
		expect(t, result(b.Incident(ctx, in.ID)), "Services:[{Name:db From:b To:a", "OutageMs:700ms", "Timeline:")
		expect(t, result(b.Incident(ctx, "I-0")), "error(not-found) unknown incident I-0")

		r.acknowledge(in)
		if st = r.status(); len(st.Alarms)+len(r.alarms) > 0 {
			t.Errorf("alarms after the acknowledgment: %v, %v", st.Alarms, r.alarms)
		}
	})
}

func (r *rig) acknowledge(in *api.Incident) {
	now := time.Now()
	r.Apply(&state.Command{AckAlarm: &state.AlarmAck{Code: incident.AckCode, Object: incident.AckObject(in, now), Who: "alice", At: now.UnixMilli()}})
}

func TestAcknowledgingALostNodeAcknowledgesItsAlarms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.openIncidents(t.TempDir())
		expect(t, show(runsOf(r.Snapshot())), "b:1 w:1")
		r.status()
		r.Down("b")
		for range 20 {
			time.Sleep(time.Second)
			r.status()
		}
		expect(t, show(r.status().Incidents), "Cause:node Object:b")
		r.raise(alarm.NodeSilent.Code, "b", "b is unreachable")
		r.acknowledge(&r.status().Incidents[0])
		expect(t, show(r.status().Alarms), "AckedBy:alice")
	})
}

func TestOnlyALocalQueryOmitsTheIncidentsOfOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		daemontest.Answer(r.Node("b"), api.OpIncidents, []api.Incident{{ID: "I-B"}}, nil)
		expect(t, result(r.reporter.Incidents(t.Context(), api.IncidentQuery{})), "ID:I-B")
		expect(t, result(r.reporter.Incidents(t.Context(), api.IncidentQuery{Local: true})), "[]")
	})
}

func TestIncidentsSurviveAFailedSaveAndARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, dir := newRig(t), filepath.Join(t.TempDir(), "missing")
		log := r.openIncidents(dir)
		r.failOver()
		expect(t, result(nil, log.Save()), "error(failed) cannot save the incident history")
		if err := errors.Join(os.Mkdir(dir, 0o700), log.Save()); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			r.openIncidents(dir)
			expect(t, result(r.reporter.Incident(t.Context(), "")), "Decision:D-1")
		}
	})
}
