package upkeep

import (
	"testing"

	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestOnlyAnActiveAlarmCanBeAcknowledged(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		return r.done(r.h.AckAlarm(r.ctx, api.AckRequest{Order: r.order, Code: "hot", Object: "db"}, nil))
	})
	when("active", func(r *rig) { r.status.Alarms = []api.Alarm{{Code: "hot", Object: "db"}} },
		"AckAlarm:{Code:hot Object:db Who:alice")
	when("other object", func(r *rig) { r.status.Alarms = []api.Alarm{{Code: "hot", Object: "web"}} },
		"error(not-found)", noEffect)
	when("no status", failing, "error(failed) injected", noEffect)
}

func TestAnIncidentNeedsItsIDUnlessItIsTheOnlyOne(t *testing.T) {
	ack := func(id string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			return r.done(r.h.AckIncident(r.ctx, api.IncidentAckRequest{Order: r.order, ID: id}, nil))
		})
	}
	ack("I-7")("stale plan", func(r *rig) { r.order.Base = 1 }, "alice acknowledged incident I-7")
	when := ack("")
	when("none", nil, "error(not-found)", noEffect)
	when("one", func(r *rig) { r.status.Incidents = []api.Incident{{ID: "I-1", AckedBy: "bob"}, {ID: "I-2"}} },
		"alice acknowledged incident I-2")
	when("two", func(r *rig) { r.status.Incidents = make([]api.Incident, 2) }, "error(usage) 2 incidents", noEffect)
	when("no status", failing, "error(failed) injected", noEffect)
}

func TestAnAlertTestReportsEachFailure(t *testing.T) {
	test := func(name string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			return r.done(r.h.AlertTest(r.ctx, api.AlertRequest{Order: r.order, Name: name}, nil))
		})
	}
	test("mail")("unknown", nil, "error(not-found) there is no alert mail")
	when := test("")
	when("none", nil, "error(refused) no alert was sent")
	when("plan", dryRun, "send a test alarm from a", noEffect)
	when("sent", func(r *rig) { r.trials = []notify.Trial{{Alert: "mail"}, {Alert: "pager"}} }, "sent from a to mail, pager")
	when("failed", func(r *rig) { r.trials = []notify.Trial{{Alert: "mail"}, {Alert: "pager", Err: errInjected}} },
		"error(failed) 1 of 2 alerts failed on a: pager, injected")
}
