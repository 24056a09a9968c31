package bubble_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const pageCheck = `check "page" { exec = ["/bin/true", "page"] }` + "\n"

// checkedDB has a short start_timeout, because simulated time is not free.
func checkedDB(inside string) string {
	return strings.Replace(dbSpec(inside, ""), `start = ["/bin/true"]`, "\nstart = [\"/bin/true\"]\nstart_timeout = \"4s\"\n", 1)
}

func startCheckedDB(w *bubble.World, inside string) (a, b *bubble.Machine) {
	all := w.Site("paris", "a", "b", "w")
	all[0].Apply(checkedDB(inside))
	awaitProtected(w, all[0])
	awaitProtected(w, all[1])
	failWhen(w, "typo", func(bubble.Call) bool { return true })
	return all[0], all[1]
}

func failWhen(w *bubble.World, program string, fails func(bubble.Call) bool) {
	w.OnProgram(program, func(c bubble.Call) (int, string) {
		if fails(c) {
			return 1, "404"
		}
		return 0, ""
	})
}

func wantFailure(w *bubble.World, err error, phrases ...string) {
	w.Helper()
	w.Log(err)
	for _, phrase := range phrases {
		if err == nil || api.AsError(err).Code != api.CodeFailed || !strings.Contains(err.Error(), phrase) {
			w.Fatalf("got %v, want a failure with %q", err, phrase)
		}
	}
}

func TestAPlannedMoveIsRolledBackIfTheServiceFailsOnItsTarget(t *testing.T) {
	for _, kind := range []string{"drain", "switchover", "failback", "abandoned drain", "scheduled"} {
		t.Run(kind, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				from, to := startCheckedDB(w, pageCheck+withVolume+"on_failure { restarts = 10 }") // no failover comes first
				db := api.MoveRequest{Service: "db"}
				if kind == "failback" {
					bubble.Do(from, api.OpSwitchover, db)
					from, to = to, from
					awaitProtected(w, from)
					awaitProtected(w, to)
				}
				failWhen(w, "page", func(c bubble.Call) bool { return c.Node == to.Name })
				switch kind {
				case "drain":
					_, err := bubble.Try(from, api.OpDrain, api.MemberRequest{Name: "a"})
					wantFailure(w, err, "a is no longer drained", "served again", "404")
				case "switchover":
					_, err := bubble.Try(to, api.OpSwitchover, db)
					wantFailure(w, err, "db is back on a", "served again", "404")
				case "failback":
					_, err := bubble.Try(from, api.OpFailback, api.MoveRequest{All: true})
					wantFailure(w, err, "db is back on b", "served again", "404")
				case "abandoned drain":
					ctx, cancel := context.WithTimeout(w.Context(), 2*time.Second)
					defer cancel()
					if _, err := api.OpDrain.Get(ctx, to.Client, api.MemberRequest{Name: "a"}); err == nil {
						w.Fatal("the drain succeeded")
					}
					time.Sleep(14 * time.Second)
				case "scheduled":
					bubble.Do(to, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionMoveAt, At: api.At(time.Now().Add(time.Second))})
					awaitActive(w, "b")
					time.Sleep(14 * time.Second)
				}
				if s := from.Service("db"); s.State != api.StateActive || s.Active != from.Name || from.State().MemberByName(from.Name).Drained {
					w.Errorf("the move was not rolled back: %+v", s)
				}
			})
		})
	}
}

func TestADrainNoticesAProgramThatExitsJustAfterItsStart(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, "")
		time.AfterFunc(time.Second, func() { b.Break("db") })
		_, err := bubble.Try(a, api.OpDrain, api.MemberRequest{Name: "a"})
		wantFailure(w, err, "served again", "exit status 1")
	})
}

func TestADaemonStopsWhileADrainWaits(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, _ := startDB(w, pageCheck, "")
		failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "b" })
		go bubble.Try(a, api.OpDrain, api.MemberRequest{Name: "a"})
		awaitActive(w, "b")
		began := time.Now()
		if a.Stop(); time.Since(began) > 10*time.Second {
			w.Errorf("the stop took %s", time.Since(began))
		}
	})
}

func TestASpecIsRevertedIfItBreaksAnActiveService(t *testing.T) {
	typo := strings.Replace(pageCheck, `"page"]`, `"typo"]`, 1)
	const badHook = "hook \"h\" {\nat = \"before-start\"\nexec = [\"/bin/true\", \"typo\"]\n}\n"
	for name, x := range map[string]struct {
		inside, want string
		version      uint64
		undisturbed  bool
	}{
		"check":        {typo, "served again", 3, true},
		"slow start":   {typo + withVIP, "served again", 3, false},
		"failed start": {pageCheck + badHook + withVIP, "served again", 3, false},
		"policy stop":  {pageCheck + badHook + thenStop, "served again", 3, false},
		"new service":  {typo + "}\nservice \"extra\" {\nnodes = [\"a\"]\n", "served again", 3, false},
		"new volume":   {typo + withVolume, "hanode spec revert 1 --plan", 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				_, b := startCheckedDB(w, pageCheck)
				_, err := bubble.Try(b, api.OpApply, api.ApplyRequest{Text: w.Spec(checkedDB(x.inside))})
				wantFailure(w, err, x.want, "404")
				if v, starts := b.State().Spec.N, len(w.Calls("start")); v != x.version || x.undisturbed && starts != 1 {
					w.Errorf("spec version %d after %d starts", v, starts)
				}
				if x.version == 3 {
					awaitProtected(w, b)
				}
			})
		})
	}
}

func TestAChangedCheckRestartsNothingUntilItHasPassed(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, "")
		var passes atomic.Bool
		failWhen(w, "page", func(bubble.Call) bool { return !passes.Load() })
		_, err := api.OpApply.Get(api.WithoutWaitForReady(w.Context()), a.Client, api.ApplyRequest{Text: checkedDB(pageCheck)})
		w.Must(err)
		time.Sleep(10 * time.Second)
		if len(w.Calls("start")) != 1 || !hasAlarm(a, alarm.CheckFailed, "never passed") || b.Service("db").Protection != api.Degraded {
			w.Fatalf("%d starts: %+v", len(w.Calls("start")), b.Status())
		}
		passes.Store(true)
		awaitProtected(w, a)
		passes.Store(false)
		w.Until("the check restarts db", func() bool { return len(w.Calls("start")) > 1 })
	})
}

func TestAServiceThatItsStandbyCannotReachIsNotProtected(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var blocked atomic.Bool
		failWhen(w, "192.0.2.1", func(bubble.Call) bool { return blocked.Load() })
		a, b := startCheckedDB(w, withVIP+"check \"outside\" {\nexec = [\"/bin/true\", \"192.0.2.1\"]\nfrom = [\"standby\"]\n}")
		blocked.Store(true)
		awaitAlarm(w, b, alarm.CheckFailed, "the standby b cannot use the service")
		if s := a.Service("db"); s.Protection != api.Degraded || s.StandbyState != "ready" || s.Active != "a" {
			w.Errorf("%+v", s)
		}
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
		awaitCleared(w, b, alarm.CheckFailed)
	})
}

func TestThePlanOfAPendingFailoverDoesNotWaitForAStart(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, withVolume)
		a.Apply(checkedDB(withVolume + `failover = "manual"`))
		w.Kill(a)
		time.Sleep(3 * time.Second)
		bubble.Do(b, api.OpDrain, api.MemberRequest{Name: "a"}) // so that it does not resume the service
		a.Start()
		time.Sleep(3 * time.Second)
		began := time.Now()
		bubble.Do(b, api.OpFailover, api.MoveRequest{Order: api.Order{Plan: true}, Service: "db"})
		if took := time.Since(began); took > 2*time.Second {
			w.Errorf("the plan took %s", took)
		}
	})
}

const thenStop = `on_failure { then = "stop" }`

func TestADrainRestartsAServiceThatItsPolicyHasStopped(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, thenStop)
		b.Break("db")
		_, err := bubble.Try(a, api.OpDrain, api.MemberRequest{Name: "a"})
		if wantFailure(w, err, "served again", "exit status 1"); w.RunsOn("db") != "a" {
			w.Error("db does not run on a")
		}
	})
}

func TestAServiceThatWasNeverReadyDoesNotCancelADrain(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := w.Site("paris", "a", "b", "w")[0]
		failWhen(w, "page", func(bubble.Call) bool { return true })
		a.Apply(checkedDB(pageCheck))
		awaitActive(w, "a")
		bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
	})
}

func withNewProcesses(text string) string {
	return strings.ReplaceAll(text, `start = ["/bin/true"]`, `start = ["/bin/true", "new"]`)
}

func TestASpecIsConfirmedOnEveryNodeThatRanTheService(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		const inside = pageCheck + "run = \"everywhere\"\nhook \"h\" {\nat = \"before-start\"\nexec = [\"/bin/true\", \"slow\"]\n}"
		a, _, _ := startDB(w, inside, "")
		ready := time.Now().Add(8 * time.Second)
		failWhen(w, "slow", func(bubble.Call) bool { time.Sleep(time.Until(ready)); return false })
		failWhen(w, "page", func(bubble.Call) bool { return time.Now().Before(ready) })
		a.Apply(withNewProcesses(dbSpec(inside, "")))

		failWhen(w, "slow", func(c bubble.Call) bool { return c.Node == "b" })
		_, err := bubble.Try(a, api.OpApply, api.ApplyRequest{Text: dbSpec(inside, "")})
		wantFailure(w, err, "db was not healthy on b", "not rolled back", "already serves clients with its new processes")
	})
}

func TestTheFailureOfANodeDoesNotRevertASpec(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, "")
		result := make(chan error, 1)
		go func() {
			_, err := bubble.Try(b, api.OpApply, api.ApplyRequest{Text: withNewProcesses(checkedDB(`failover = "manual"`))})
			result <- err
		}()
		w.Until("the spec is in effect", func() bool { return b.State().Spec.N == 2 })
		w.Kill(a)
		time.Sleep(15 * time.Second)
		bubble.Do(b, api.OpFailover, api.MoveRequest{Service: "db"})
		w.Must(<-result)
	})
}

func TestASpecIsRevertedAtTheFirstFailover(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		_, b := startCheckedDB(w, pageCheck)
		const badHook = "hook \"h\" {\nat = \"before-start\"\nexec = [\"/bin/true\", \"slow\"]\n}\n"
		failWhen(w, "slow", func(bubble.Call) bool { time.Sleep(time.Second); return true })
		_, err := bubble.Try(b, api.OpApply, api.ApplyRequest{Text: withNewProcesses(checkedDB(pageCheck + badHook))})
		var kinds []string
		for _, d := range b.State().Decisions {
			if d.Kind == "apply" || d.Kind == "failover" {
				kinds = append(kinds, d.Kind)
			}
		}
		if w.Log(kinds); !strings.Contains(strings.Join(kinds, " "), "apply failover apply") {
			w.Error("want one failover before the rollback")
		}
		wantFailure(w, err, "db was not healthy on a", "b took over", "404", "served again")
		awaitProtected(w, b)
	})
}

func TestASpecIsRevertedWhileANodeIsUnreachable(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, pageCheck+withVolume)
		typo := w.Spec(checkedDB(strings.Replace(pageCheck, `"page"]`, `"typo"]`, 1) + withVolume))
		result := make(chan error, 1)
		go func() {
			_, err := bubble.Try(b, api.OpApply, api.ApplyRequest{Text: typo})
			result <- err
		}()
		w.Until("the spec is in effect", func() bool { return b.State().Spec.N == 2 })
		w.Kill(a)
		wantFailure(w, <-result, "and was rolled back", "served again")
	})
}

func TestOnlyARevertThatCannotAffectDataSkipsAnUnreachableNode(t *testing.T) {
	for name, x := range map[string]struct {
		first, third string
		accepted     bool
	}{
		"previous check":  {pageCheck, pageCheck, true},
		"new spec":        {pageCheck, pageCheck + thenStop, false},
		"previous volume": {withVolume, withVolume, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startCheckedDB(w, x.first)
				a.Apply(checkedDB(""))
				w.Kill(b)
				time.Sleep(5 * time.Second)
				out, err := bubble.Try(a, api.OpApply, api.ApplyRequest{Text: w.Spec(checkedDB(x.third))})
				if (err == nil) != x.accepted {
					w.Fatalf("got %v", err)
				}
				if err != nil {
					out = &api.Outcome{Problems: api.AsError(err).Problems}
				}
				mentions(w, out.Problems, "cannot validate the spec on b")
			})
		})
	}
}

func TestAnApplyThatALaterCommandInterruptsSaysHowToRevertIt(t *testing.T) {
	for _, later := range []string{"stop", "apply"} {
		bubble.Run(t, func(w *bubble.World) {
			a, b := startCheckedDB(w, pageCheck)
			typo := strings.Replace(pageCheck, `"page"]`, `"typo"]`, 1)
			result := make(chan any, 1)
			go func() {
				if out, err := bubble.Try(b, api.OpApply, api.ApplyRequest{Text: w.Spec(checkedDB(typo))}); err != nil {
					result <- api.AsError(err).Do
				} else {
					result <- out
				}
			}()
			w.Until("the spec is in effect", func() bool { return a.State().Spec.N == 2 })
			if later == "stop" {
				bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
			} else {
				a.Apply(checkedDB(typo + "priority = 5"))
			}
			mentions(w, <-result, "hanode spec revert 1")
		})
	}
}
