package bubble_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func wantNoIncident(w *bubble.World, m *bubble.Machine) {
	w.Helper()
	mentions(w, bubble.Do(m, api.OpIncidents, api.IncidentQuery{}), "!Title:")
}

func TestAnApplyThatAddsRequiresIsAPlannedMove(t *testing.T) {
	spec := func(requires string) string {
		return checkedDB("") + strings.ReplaceAll(dependent("app", requires)+dependent("web", `"app"`), `"a", "b"`, `"b", "a"`)
	}
	bubble.Run(t, func(w *bubble.World) {
		a, _ := startCheckedDB(w, "")
		a.Apply(spec(""))
		time.Sleep(5 * time.Second)
		mentions(w, w.RunsOn("app")+w.RunsOn("web"), "bb")
		mentions(w, bubble.Do(a, api.OpApply, api.ApplyRequest{Order: api.Order{Plan: true}, Text: w.Spec(spec(`"db"`))}).Plan.Changes, "Class:live")
		bubble.Do(a, api.OpApply, api.ApplyRequest{Text: w.Spec(spec(`"db"`))})
		mentions(w, w.RunsOn("app")+w.RunsOn("web"), "aa")
		time.Sleep(5 * time.Second)
		mentions(w, a.Service("app").LastMove, "Kind:switchover", "spec change")
		mentions(w, a.Status().Alarms, "!failed-over")
		wantNoIncident(w, a)
		w.Kill(a)
		time.Sleep(5 * time.Second)
		mentions(w, w.Machines()[1].Service("app").LastMove, "Kind:failover")
	})
}

func TestThePlanOfASwitchoverNamesADependentThatCannotFollow(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := w.Site("paris", "a", "b", "c")[0]
		a.Apply(onThreeNodes(checkedDB("")) + dependent("app", `"db"`))
		time.Sleep(10 * time.Second)
		plan := func(to string) *api.Plan {
			return bubble.Do(a, api.OpSwitchover, api.MoveRequest{Order: api.Order{Plan: true}, Service: "db", To: to}).Plan
		}
		mentions(w, plan("b"), "so it moves too", "!cannot run on")
		mentions(w, plan("c"), "unknown, because it cannot run on c", "the move fails", "hanode service stop app")
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "app", Action: api.ActionStop})
		mentions(w, plan("c"), "!app")
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "c"})
	})
}

func TestARollingRestartIsNoIncident(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, withVolume, "")
		for _, pause := range []time.Duration{0, 3 * time.Second} {
			for _, m := range []*bubble.Machine{b, a, witness} {
				time.Sleep(6 * time.Second)
				m.Stop()
				time.Sleep(pause)
				m.Start()
			}
		}
		time.Sleep(6 * time.Second)
		wantNoIncident(w, a)
		w.Kill(witness)
		witness.Start()
		time.Sleep(6 * time.Second)
		mentions(w, a.Status().Incidents, "Witness w restarted", "Look for the cause")
	})
}

func TestADaemonThatStaysStoppedIsReportedAsShutDown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", "")
		time.Sleep(5 * time.Second)
		a.Stop()
		time.Sleep(10 * time.Second)
		mentions(w, b.Status().Headline, "Title:a was shut down.", "!power")
		mentions(w, b.Status().Alarms, "node-silent", "!power")
		a.Start()
		time.Sleep(5 * time.Second)
		mentions(w, bubble.Do(b, api.OpIncident, ""), "Title:a was shut down and has rejoined", "Text:a was shut down.", "!Look for the cause")
		w.Kill(a)
		time.Sleep(10 * time.Second)
		mentions(w, b.Status().Headline, "Title:a is unreachable.")
	})
}

func TestARollbackIsAnIncidentWithTheWholeOutage(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _ := startCheckedDB(w, pageCheck+"on_failure { restarts = 10 }")
		time.Sleep(5 * time.Second)
		failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "b" })
		_, err := bubble.Try(a, api.OpDrain, api.MemberRequest{Name: "a"})
		wantFailure(w, err, "was rolled back")
		mentions(w, a.Service("db").LastMove, "the drain of a failed and was rolled back", "Rollback:true", "!request")
		time.Sleep(3 * time.Second)
		all := bubble.Do(a, api.OpIncidents, api.IncidentQuery{})
		mentions(w, all, "Title:The drain of a failed on b and was rolled back.", "!failed over", "!failback")
		if len(all) != 1 || all[0].LongestOutageMs.D() < 4*time.Second {
			w.Errorf("got %+v, want one incident that includes the start timeout", all)
		}
	})
}
