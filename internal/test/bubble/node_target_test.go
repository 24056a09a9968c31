package bubble_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var clearDB = api.ServiceRequest{Service: "db", Action: api.ActionClear}

func dependent(name, requires string) string {
	return "\nservice \"" + name + "\" {\nnodes = [\"a\", \"b\"]\nrequires = [" + requires + "]\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n"
}

func wantDegraded(w *bubble.World, m *bubble.Machine, service, reason, note string) {
	w.Helper()
	if s := m.Service(service); s.Protection != api.Degraded || !slices.Contains(s.ProtectionReasons, reason) || !strings.Contains(s.Note, note) {
		w.Fatalf("%s is %s %v (%s), want %s with %q", service, s.Protection, s.ProtectionReasons, s.Note, reason, note)
	}
}

func TestAStandbyOnWhichTheStartFailedIsNoProtection(t *testing.T) {
	for _, x := range []struct{ failure, then string }{{"rollback", "clear"}, {"rollback", "switchover"}, {"failover", "spec"},
		{"failover", "node failure"}, {"drill", "drill"}} {
		t.Run(x.failure+"/"+x.then, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				const inside = pageCheck + manyRestarts
				a, b := startCheckedDB(w, inside)
				db, drill := api.MoveRequest{Service: "db"}, api.DrillRequest{JobRequest: api.JobRequest{Service: "db", Node: "b"}}
				var repaired atomic.Bool
				onB := func(c bubble.Call) bool { return c.Node == "b" && !repaired.Load() }
				var err error
				cause := "404"
				switch x.failure {
				case "rollback":
					failWhen(w, "page", onB)
					_, err = bubble.Try(a, api.OpSwitchover, db)
				case "failover":
					b.Break("db")
					_, err = bubble.Try(a, api.OpSwitchover, db)
					cause = "exit status 1"
				case "drill":
					failWhen(w, "drill", onB)
					_, err = bubble.Try(a, api.OpDrillRun, drill)
					cause = "failed on b"
				}
				wantFailure(w, err, cause)
				a.Apply(checkedDB(inside) + dependent("app", `"db"`))
				time.Sleep(3 * time.Second)
				wantDegraded(w, a, "db", "start-failed", cause)
				wantDegraded(w, b, "app", "start-failed", "hanode service clear db")
				plan := bubble.Do(a, api.OpSwitchover, api.MoveRequest{Order: api.Order{Plan: true}, Service: "db"}).Plan
				if !strings.Contains(strings.Join(plan.Warnings, " "), "the last start of db on b failed") {
					w.Errorf("warnings: %q", plan.Warnings)
				}
				repaired.Store(true)
				b.Repair("db")
				switch x.then {
				case "clear":
					bubble.Do(a, api.OpService, clearDB)
				case "switchover":
					bubble.Do(a, api.OpSwitchover, db)
					bubble.Do(a, api.OpSwitchover, db)
				case "spec":
					a.Apply(withNewProcesses(checkedDB(inside)) + dependent("app", `"db"`))
				case "drill":
					bubble.Do(a, api.OpDrillRun, drill)
				case "node failure":
					w.Kill(a)
					awaitActive(w, "b")
					return
				}
				awaitProtected(w, a)
			})
		})
	}
}

func TestFollowingAPlannedMoveIsNoFailover(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _ := startCheckedDB(w, "")
		a.Apply(checkedDB("") + dependent("app", `"db"`) + dependent("web", `"db", "app"`))
		want := func(kind string, failovers int) {
			w.Helper()
			time.Sleep(4 * time.Second)
			for _, name := range []string{"app", "web"} {
				if m, n := a.Service(name).LastMove, len(a.State().ServiceByName(name).Moves); m.Kind != kind || n != failovers {
					w.Fatalf("%s has %d failovers after %+v", name, n, m)
				}
			}
		}
		time.Sleep(2 * time.Second)
		if p := bubble.Do(a, api.OpSwitchover, api.MoveRequest{Order: api.Order{Plan: true}, Service: "db"}).Plan; len(p.Forecasts) != 3 {
			w.Errorf("the plan omits a service: %+v", p.Forecasts)
		}
		for range 2 {
			bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
			want("switchover", 0)
		}
		if alarms := a.Status().Alarms; slices.ContainsFunc(alarms, func(x api.Alarm) bool { return x.Code == "failed-over" }) {
			w.Errorf("%+v", alarms)
		}
		a.Break("db")
		want("failover", 1)
	})
}

func TestAnAutomaticFailbackReturnsIfADependentFails(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, "")
		a.Apply(checkedDB("failback = \"automatic\"\nfailback_after = \"1s\"") + dependent("app", `"db"`))
		bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
		a.Break("app")
		bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "a"})
		time.Sleep(20 * time.Second)
		if s := b.Service("db"); w.RunsOn("app") != "b" || s.Epoch != 4 {
			w.Fatalf("app runs on %q, and db has epoch %d", w.RunsOn("app"), s.Epoch)
		}
		wantDegraded(w, b, "app", "start-failed", "exit status 1")
	})
}

func TestAPlannedMoveNeedsAFreshPassOfTheReplicationCheck(t *testing.T) {
	for _, kind := range []string{"switchover", "drain", "paused"} {
		t.Run(kind, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				nodes, broken := startSelfReplicating(w)
				a, b := nodes[0], nodes[1]
				move := func() (err error) {
					if kind == "drain" {
						_, err = bubble.Try(b, api.OpDrain, api.MemberRequest{Name: "a"})
					} else {
						_, err = bubble.Try(b, api.OpSwitchover, api.MoveRequest{Service: "db"})
					}
					return err
				}
				if kind == "paused" {
					bubble.Do(a, api.OpCheck, api.CheckRequest{Service: "db", Check: "replica", Action: api.CheckPause})
					wantDegraded(w, a, "db", "check-paused", "hanode check resume db/replica")
				}
				broken.Store(true)
				wantRefusal(w.T, move(), api.CodeRefused, "link down")
				for _, c := range w.Calls("replicating") {
					if c.Node == "b" && !slices.Contains(c.Env, "HANODE_ROLE=standby") {
						w.Fatal(c.Env)
					}
				}
				broken.Store(false)
				time.Sleep(time.Second)
				w.Must(move())
			})
		})
	}
}

func TestARestartPutsTheDataOfASelfReplicatingProgramAtRisk(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		nodes, _ := startSelfReplicating(w)
		a, plan := nodes[0], api.Order{Plan: true}
		changed := strings.Replace(string(a.State().Spec.Source), `["/bin/true"]`, `["/bin/true", "new"]`, 1)
		const warning = "only what it has saved"
		for _, out := range []*api.Outcome{
			bubble.Do(a, api.OpService, api.ServiceRequest{Order: plan, Service: "db", Action: api.ActionRestart}),
			bubble.Do(a, api.OpService, api.ServiceRequest{Order: plan, Service: "db", Action: api.ActionStop}),
			bubble.Do(a, api.OpApply, api.ApplyRequest{Order: plan, Text: changed}),
		} {
			if r := out.Plan.Risk; r.None() || !strings.Contains(r.Text, warning) {
				w.Errorf("%s: %+v", out.Plan.Order, r)
			}
		}
		if out := bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionRestart}); !strings.Contains(out.Text, warning) {
			w.Error(out.Text)
		}
		if out := bubble.Do(a, api.OpApply, api.ApplyRequest{Text: changed}); !strings.Contains(out.Text, warning) || !strings.Contains(out.Text, "restarts = 0") {
			w.Error(out.Text)
		}
	})
}

func TestASwitchoverPassesOverAStandbyThatFailsVerification(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := w.Site("paris", "a", "b", "c")[0]
		a.Apply(strings.Replace(checkedDB("verify \"v\" {\nexec = [\"/bin/true\", \"license\"]\nbefore_move = true\n}"), `["a", "b"]`, `["a", "b", "c"]`, 1))
		awaitProtected(w, a)
		failWhen(w, "license", func(c bubble.Call) bool { return c.Node == "b" })
		if out := bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db"}); out.To != "c" {
			w.Error(out.Text)
		}
	})
}

func TestTheOutlookNamesADrainedReplica(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _ := startCheckedDB(w, withVolume)
		bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "b"})
		if got := a.Service("db").IfActiveFails; got != "DOWN until b is undrained" {
			w.Error(got)
		}
	})
}

func TestADrainWarnsIfTheQuorumDependsOnTheNode(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, witness := startDB(w, "", "")
		const warning = "quorum"
		warns := func() bool {
			out := bubble.Do(a, api.OpDrain, api.MemberRequest{Order: api.Order{Plan: true}, Name: "b"})
			return strings.Contains(strings.Join(out.Plan.Warnings, " "), warning)
		}
		if warns() {
			w.Error("the plan warns in a healthy cluster")
		}
		w.Kill(witness)
		time.Sleep(3 * time.Second)
		if !warns() || !strings.Contains(bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "b"}).Text, warning) {
			w.Error("no warning without the witness")
		}
	})
}
