package bubble_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestACheckThatCannotRunIsNoEvidence(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		const plugin = `check "ldap" { plugin = ["/bin/true", "ldap"] }` + "\n" + withVolume
		a, b := startCheckedDB(w, withVolume)
		w.OnProgram("ldap", func(bubble.Call) (int, string) { return 3, "bad option" })
		for _, out := range []*api.Outcome{
			bubble.Do(b, api.OpApply, api.ApplyRequest{Text: w.Spec(checkedDB(plugin))}),
			bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db"}),
			bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionRestart}),
		} {
			if !strings.Contains(fmt.Sprint(out), "the check ldap of db cannot run, so it cannot confirm that clients are served") {
				w.Errorf("no note in %q", out.Text)
			}
		}
		time.Sleep(3 * time.Second)
		for _, m := range []*bubble.Machine{a, b} {
			wantDegraded(w, m, "db", "check-not-run", "")
			bubble.Do(m, api.OpWait, api.WaitRequest{Service: "db", For: api.WaitInSync})
		}
		a.Apply(checkedDB(pageCheck + plugin))
		awaitProtected(w, a)
	})
}

func TestForecastsNameACheckThatHasNeverPassed(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, "")
		failWhen(w, "page", func(bubble.Call) bool { return true })
		_, err := api.OpApply.Get(api.WithoutWaitForReady(w.Context()), a.Client, api.ApplyRequest{Text: checkedDB(pageCheck)})
		w.Must(err)
		awaitAlarm(w, a, alarm.CheckFailed, "never passed")
		for _, m := range []*bubble.Machine{a, b} {
			if got := m.Service("db").IfActiveFails; got != "failover to b may fail" {
				w.Errorf("the forecast on %s is %q", m.Name, got)
			}
			out := bubble.Do(m, api.OpSwitchover, api.MoveRequest{Order: api.Order{Plan: true}, Service: "db"})
			if !strings.Contains(fmt.Sprint(out.Plan.Warnings), "has never passed") {
				w.Errorf("the plan on %s has the warnings %q", m.Name, out.Plan.Warnings)
			}
		}
	})
}

func TestAFailedRollbackEndsWithItsCause(t *testing.T) {
	for _, kind := range []string{"switchover", "apply"} {
		t.Run(kind, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				const inside = pageCheck + "hook \"h\" {\nat = \"before-start\"\nexec = [\"/bin/true\", \"prepare\"]\n}\n"
				var broken atomic.Bool
				failWhen(w, "prepare", func(bubble.Call) bool { time.Sleep(time.Second); return broken.Load() })
				a, _, _ := startDB(w, inside, "")
				broken.Store(true)
				var err error
				began := time.Now()
				if kind == "apply" {
					_, err = bubble.Try(a, api.OpApply, api.ApplyRequest{Text: withNewProcesses(dbSpec(inside, ""))})
				} else {
					_, err = bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
				}
				_, cause, _ := strings.Cut(fmt.Sprint(err), "The rollback has not restored service")
				if took := time.Since(began); took > 30*time.Second || !strings.Contains(cause, "404") {
					w.Errorf("after %s: %v", took, err)
				}
				w.Log(err)
			})
		})
	}
}
