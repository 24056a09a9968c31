package services

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func onNode(o api.Order, action, node string) api.ServiceRequest {
	return api.ServiceRequest{Order: o, Service: "db", Action: action, Node: node}
}

// scheduled schedules a switchover to b. A negative time is in the past.
func scheduled(in time.Duration) Step {
	return EditService("db", func(s *state.Service) {
		s.Appointment = &state.Appointment{Service: "db", At: Epoch.Add(in).UnixMilli(), To: "b", Who: "alice", Reason: "upgrade"}
	})
}

func TestAvoidAndAllow(t *testing.T) {
	try := suite(t, (*Handlers).Service, db(), onA)
	r := onNode(Alice, "avoid", "a")
	avoidsB := EditService("db", func(s *state.Service) { s.Avoids = []state.Avoid{{Service: "db", Node: "b"}} })
	try("standby", onNode(Alice, "avoid", "b"), `Text=db is set to avoid b | log.Avoid.Node=b | !log.Avoid.Until | !call=status`)
	try("active node", r, `call~verify > call=commit | took=2s | log.Avoid.Node=a`, After(1500*time.Millisecond, onB))
	try("does not move", r, `timeout | log.Avoid`)
	try("plan", onNode(Plan, "avoid", "a"),
		`Plan.Steps.Text=move db to b | Plan.Risk.Text~{db a b} | Plan.Warnings~only b is left`)
	try("verification", r, `failed~injected`, Fail("verify"))
	try("commit", r, `no-quorum~injected`, FailCommit(1))
	try("last node", r, `refused~no node would be left`, avoidsB)
	try("cannot move", r, `refused~cannot move: the service is held`, Held("db"))
	try("everywhere", r, `usage~runs on all`, db(Everywhere))
	try("no node", onNode(Alice, "avoid", ""), `usage~--node`)
	try("unknown node", onNode(Alice, "avoid", "w"), `not-found~w is not a node`)
	try("unknown service", api.ServiceRequest{Service: "nope", Action: "avoid"}, `not-found~no service`)
	try("stale plan", onNode(Stale, "avoid", "b"), `moved`)
	try("allow", onNode(Alice, "allow", "b"), `log.Avoid.Clear`, avoidsB)
	r.Node, r.ForMs = "b", api.Ms(time.Hour)
	try("for a time", r, fmt.Sprint(`Text~avoid b until | log.Avoid.Until=`, Epoch.Add(time.Hour).UnixMilli()))
}

func TestSchedulingASwitchover(t *testing.T) {
	try := suite(t, (*Handlers).Service, db(), onA)
	in := func(o api.Order, d time.Duration, node string) api.ServiceRequest {
		r := onNode(o, api.ActionMoveAt, node)
		r.At = api.At(Epoch.Add(d))
		return r
	}
	try("to the standby", in(Alice, time.Hour, ""), `log.Appointment.To=b`)
	try("to a node that is down now", in(Alice, time.Hour, ""), `log.Appointment.To=b`, Down("b"))
	try("plan", in(Plan, time.Hour, "b"), `Plan.OutageMs=2s | Plan.Risk.Text=nothing`, measured)
	try("past", in(Alice, -time.Hour, "b"), `usage~in the past`)
	try("too far ahead", in(Alice, 400*24*time.Hour, "b"), `usage~more than a year`)
	try("single node", in(Alice, time.Hour, ""), `refused~no other node`, Spec(Block("db", "a")))
	try("to the active node", in(Alice, time.Hour, "a"), `refused~already the active`)
	try("cancel", act(Alice, api.ActionMoveCancel), `Text~is canceled | log.Appointment.At | !log.Appointment.To`,
		scheduled(time.Hour))
	try("nothing to cancel", act(Alice, api.ActionMoveCancel), `not-found~no switchover`)
}

func TestAScheduledSwitchoverIsRunOrRecordedAsMissed(t *testing.T) {
	try := Suite(t, paris, func(e *Env, in time.Duration) (*state.Appointment, error) {
		scheduled(in)(e)
		handlers(e).KeepAppointments(e.Ctx)
		return e.State().ServiceByName("db").Appointment, nil
	}, db(), onA, Timeout(2500*time.Millisecond))
	refusal := FailWith("verify", api.Refusal("refused", "b has no route", ""))
	try("due", time.Second, `call~move db to b switchover scheduled for*: upgrade | !To | log.Appointment`)
	try("not due", time.Minute, `To=b | !call`)
	try("left to the active node", 0, `To=b | !call`, onB)
	try("target not ready", 0, `To=b | !call`, Down("b"))
	try("a refusal is retried", 0, `call~verify > call~verify | !Missed`, refusal)
	try("a failure is final", 0, `Missed~injected | !call~move > call~move | log`, Fail("move"))
	try("late because of the target", -24*time.Hour, `Missed~held | log`, Held("db"))
	try("late because of verification", -24*time.Hour, `Missed=b has no route | log`, refusal)
	try("the record is retried", -24*time.Hour, `warning~cannot record | Missed~no active node was available | log`, FailCommit(1))
	try("already on the target", time.Second, `!To | !call~move | log`,
		After(time.Second/2, EditService("db", func(s *state.Service) { s.Appointment.To = "a" })))
}
