package bubble_test

import (
	"context"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const manyRestarts = "on_failure { restarts = 10 }\n"

func servesOn(m *bubble.Machine, node string) bool {
	s := m.Service("db")
	return s.State == api.StateActive && s.Active == node
}

func TestARollbackSurvivesARestartOfItsDaemon(t *testing.T) {
	for _, kind := range []string{"apply", "switchover", "drain", "superseded"} {
		t.Run(kind, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startCheckedDB(w, pageCheck+manyRestarts)
				failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "b" })
				commands := a
				switch kind {
				case "apply":
					commands = b
					go bubble.Try(b, api.OpApply, api.ApplyRequest{Text: checkedDB(strings.Replace(pageCheck, `"page"]`, `"typo"]`, 1) + manyRestarts)})
				case "drain":
					go bubble.Try(a, api.OpDrain, api.MemberRequest{Name: "a"})
				default:
					go bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
				}
				w.Until("the change is in effect", func() bool { return b.State().Spec.N == 2 || w.RunsOn("db") == "b" })
				if kind == "drain" {
					commands.Stop()
				} else {
					w.Kill(commands)
				}
				if kind == "superseded" {
					time.Sleep(2 * time.Second)
					bubble.Do(b, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionClear})
				}
				commands.Start()
				time.Sleep(14 * time.Second)
				restored := servesOn(b, "a") && b.State().Spec.N != 2 && !b.State().MemberByName("a").Drained
				left, _ := filepath.Glob(filepath.Join(commands.StateDir, "pending-change-*"))
				if restored == (kind == "superseded") || len(left) > 0 {
					w.Errorf("rolled back: %v, files: %v", restored, left)
				}
			})
		})
	}
}

func TestAFailedAutomaticFailbackReturnsAndIsNotRepeated(t *testing.T) {
	for name, policy := range map[string]string{"rollback": manyRestarts, "failover": "on_failure { restarts = 0 }\n",
		"stop": "on_failure {\nrestarts = 0\nthen = \"stop\"\n}\n"} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startCheckedDB(w, pageCheck+policy+"failback = \"automatic\"\nfailback_after = \"1s\"")
				bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
				failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "a" })
				bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "a"})
				time.Sleep(25 * time.Second)
				if name == "stop" { // the rollback makes the service avoid a for 30 s
					time.Sleep(40 * time.Second)
				}
				if s := b.Service("db"); !servesOn(b, "b") || s.Epoch != 4 {
					w.Fatalf("%+v", s)
				}
				failWhen(w, "page", func(bubble.Call) bool { return false })
				bubble.Do(b, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionClear})
				awaitActive(w, "a")
			})
		})
	}
}

func TestASiteSwitchoverReturnsIfAServiceFailsThere(t *testing.T) {
	for _, x := range []struct{ lyon, services, on string }{{"c", "db", "a"}, {"c", "db web", "c"}, {"c d w", "db", "c"}} {
		t.Run(x.lyon+"/"+x.services, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				s := startTwoSites(w, x.lyon, strings.Fields(x.services)...)
				for _, node := range strings.Fields(x.lyon) {
					s.on[node].Break(s.services[len(s.services)-1])
				}
				_, err := bubble.Try(s.on[x.on], api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"})
				wantFailure(w, err, "was rolled back", "exit status 1", "served again at paris")
				for _, name := range s.services {
					if w.RunsOn(name) != "a" {
						w.Errorf("%s does not run on a", name)
					}
				}
			})
		})
	}
}

func TestNoOperationSucceedsIfItsProgramExitsJustAfterTheStart(t *testing.T) {
	for _, kind := range []string{api.ActionStart, api.ActionRestart, "failover", "force"} {
		t.Run(kind, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startCheckedDB(w, "")
				a.Apply(checkedDB(`failover = "manual"`))
				switch kind {
				case api.ActionStart:
					bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
				case "force":
					w.Kill(a)
					time.Sleep(3 * time.Second)
				}
				result := make(chan error, 1)
				go func() {
					var err error
					switch kind {
					case "failover":
						_, err = bubble.Try(b, api.OpFailover, api.MoveRequest{Service: "db"})
					case "force":
						_, err = bubble.Try(b, api.OpForce, api.ForceRequest{Service: "db", To: "b", AcceptLoss: true, VerifiedOff: []string{"a"}})
					default:
						_, err = bubble.Try(b, api.OpService, api.ServiceRequest{Service: "db", Action: kind})
					}
					result <- err
				}()
				w.Until("db starts again", func() bool { return len(w.Calls("start")) == 2 })
				time.Sleep(700 * time.Millisecond)
				a.Break("db")
				b.Break("db")
				want := "db is not running"
				if kind == "failover" {
					want = "db is not ready on b"
				}
				wantFailure(w, <-result, want, "exit status 1")
			})
		})
	}
}

func TestAnOutcomeNamesWhatWasNotConfirmed(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := w.Site("paris", "a", "b", "w")[0]
		apply := func(text string) string { return bubble.Do(a, api.OpApply, api.ApplyRequest{Text: text}).Text }
		if text := apply(checkedDB(pageCheck)); strings.Contains(text, "Note") || !servesOn(a, "a") {
			w.Error(text)
		}
		a.Break("web")
		if text := apply(checkedDB(pageCheck) + "\nservice \"web\" {\nnodes = [\"a\"]\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n"); !strings.Contains(text, "web has not been confirmed") {
			w.Error(text)
		}
		bubble.Do(a, api.OpCheck, api.CheckRequest{Service: "db", Check: "page", Action: "pause", ForMs: api.Ms(time.Hour)})
		began := time.Now()
		if out := bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db"}); !strings.Contains(out.Text, "page of db is paused") || time.Since(began) < time.Second {
			w.Errorf("after %s: %s", time.Since(began), out.Text)
		}
	})
}

func TestApplyTriesAChangedStandbyCheck(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _ := startCheckedDB(w, "")
		with := func(program string) string {
			return checkedDB("check \"image\" {\nexec = [\"/bin/true\", \"" + program + "\"]\nfrom = [\"standby\"]\n}")
		}
		a.Apply(with("fine"))
		_, err := bubble.Try(a, api.OpApply, api.ApplyRequest{Text: with("typo")})
		wantFailure(w, err, "was rolled back", "on b", "standby check image", "404")
		if awaitProtected(w, a); len(w.Calls("start")) != 1 {
			w.Error("db was restarted")
		}
	})
}

func TestApplyConfirmsAChangeOfTheNodeList(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, pageCheck)
		onlyB := strings.Replace(checkedDB(pageCheck), `["a", "b"]`, `["b"]`, 1)
		b.Break("db")
		_, err := bubble.Try(a, api.OpApply, api.ApplyRequest{Text: onlyB})
		wantFailure(w, err, "was rolled back", "exit status 1")
		b.Repair("db")
		awaitProtected(w, a)
		if a.Apply(onlyB); !servesOn(b, "b") {
			w.Errorf("%+v", b.Service("db"))
		}
	})
}

const brokenHook = "hook \"h\" {\nat = \"before-start\"\nexec = [\"/bin/true\", \"typo\"]\n}\n"

func TestARevertResetsTheFailoverLimit(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _ := startCheckedDB(w, "")
		_, err := api.OpApply.Get(api.WithoutWaitForReady(w.Context()), a.Client, api.ApplyRequest{Text: withNewProcesses(checkedDB(brokenHook))})
		w.Must(err)
		w.Until("the limit is reached", func() bool { return len(a.State().ServiceByName("db").Moves) == 3 })
		a.Apply(checkedDB(""))
		awaitProtected(w, a)
	})
}

func TestNoOutageIsReportedAfterARollback(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		const inside = pageCheck + manyRestarts
		a, b := startCheckedDB(w, inside)
		_, err := bubble.Try(b, api.OpApply, api.ApplyRequest{Text: withNewProcesses(checkedDB(strings.Replace(inside, `"page"]`, `"typo"]`, 1)))})
		wantFailure(w, err, "was rolled back")
		if took := time.Since(time.UnixMilli(a.State().Spec.At)); took > 4*time.Second || hasAlarm(a, alarm.Down, "") {
			w.Errorf("%s after the rollback: %+v", took, a.Status().Alarms)
		}
	})
}

func TestWaitSeesTheFailedCheckOfAnotherNode(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, withVIP+"check \"outside\" {\nexec = [\"/bin/true\", \"192.0.2.1\"]\nfrom = [\"standby\"]\n}")
		failWhen(w, "192.0.2.1", func(bubble.Call) bool { return true })
		awaitAlarm(w, b, alarm.CheckFailed, "")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		if out, err := api.OpWait.Get(ctx, a.Client, api.WaitRequest{Service: "db", For: api.WaitProtected}); err == nil {
			w.Error(out.Text)
		}
		time.Sleep(time.Second)
	})
}

func TestAFailedHotStandbyRaisesAnAlarmAndRecovers(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := w.Site("paris", "a", "b", "w")[0]
		a.Apply(strings.Replace(checkedDB(""), "start_timeout", "standby = \"hot\"\nstart_timeout", 1))
		awaitProtected(w, a)
		a.Break("db")
		awaitAlarm(w, a, alarm.NotReady, "its hot standby has failed")
		a.Repair("db")
		time.Sleep(30 * time.Second)
		awaitCleared(w, a, alarm.NotReady)
		awaitProtected(w, a)
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "a"})
	})
}

// The old node has restarted its program, so an early rollback would discard the only copy of the state.
func TestAPromoteCommandMayFailUntilTheStartTimeout(t *testing.T) {
	for _, failsFor := range []time.Duration{8 * time.Second, time.Hour} {
		bubble.Run(t, func(w *bubble.World) {
			a := w.Site("paris", "a", "b", "w")[0]
			a.Apply(strings.Replace(checkedDB(pageCheck+"on_failure { restarts = 0 }"), `"4s"`, "\"12s\"\nstandby = \"hot\"\npromote = [\"/bin/true\", \"promote\"]", 1))
			awaitProtected(w, a)
			began := time.Now()
			failWhen(w, "promote", func(c bubble.Call) bool { return c.Node == "b" && time.Since(began) < failsFor })
			_, err := bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
			if failsFor == time.Hour {
				wantFailure(w, err, "404")
				awaitActive(w, "a")
			} else if err != nil || !servesOn(a, "b") {
				w.Errorf("%v: %+v", err, a.Service("db"))
			}
		})
	}
}

func TestTheRollbackOfAnAutomaticFailbackYieldsToAnOperator(t *testing.T) {
	for _, action := range []string{"pause", api.ActionClear} {
		t.Run(action, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startCheckedDB(w, pageCheck+manyRestarts+"failback = \"automatic\"\nfailback_after = \"1s\"")
				bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
				failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "a" })
				bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "a"})
				w.Until("db fails back", func() bool { return w.RunsOn("db") == "a" })
				if action == "pause" {
					bubble.Do(a, api.OpPause, api.PauseRequest{Service: "db"})
				} else {
					bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: action})
				}
				time.Sleep(14 * time.Second)
				if s := b.Service("db"); s.Epoch != 3 {
					w.Errorf("%+v", s)
				}
			})
		})
	}
}

func TestAnUnreachableNodeWithAPausedServiceCanBeDrained(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, "")
		bubble.Do(a, api.OpPause, api.PauseRequest{Service: "db"})
		w.Kill(a)
		time.Sleep(5 * time.Second)
		bubble.Do(b, api.OpDrain, api.MemberRequest{Name: "a"})
		bubble.Do(b, api.OpResume, api.PauseRequest{Service: "db"})
		awaitActive(w, "b")
	})
}

func TestAStallingNodeHandsOverAlthoughItsForecastIsUnknown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b", "c")
		a := all[0]
		a.Apply(strings.Replace(checkedDB(""), `["a", "b"]`, `["a", "b", "c"]`, 1))
		awaitProtected(w, a)
		w.Partition(all[:1], all[2:])
		w.Until("the forecast is unknown", func() bool { return a.Service("db").Outlook == api.OutlookUnknown })
		a.MissTimer(60)
		awaitActive(w, "b")
	})
}

func TestAProgramWithAPromoteCommandIsAStandbyAgainAfterASwitchover(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := w.Site("paris", "a", "b", "w")[0]
		a.Apply(strings.Replace(checkedDB(""), `"4s"`, "\"4s\"\nstandby = \"hot\"\npromote = [\"/bin/true\", \"promote\"]", 1))
		var promotions atomic.Int32
		failWhen(w, "promote", func(bubble.Call) bool { promotions.Add(1); return false })
		awaitProtected(w, a)
		promotions.Store(0)
		for range 2 {
			if out := bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db"}); !strings.Contains(out.Text, "replicates its own data") {
				w.Error(out.Text)
			}
			awaitProtected(w, a)
		}
		if n := promotions.Load(); n != 2 {
			w.Errorf("%d of 2 switchovers found a running standby", n)
		}
	})
}

func TestPausingAReplicationCheckWarnsOfDataLoss(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		nodes, _ := startSelfReplicating(w)
		if out := bubble.Do(nodes[0], api.OpCheck, api.CheckRequest{Service: "db", Check: "replica", Action: "pause"}); !strings.Contains(out.Text, "can lose writes") {
			w.Error(out.Text)
		}
	})
}

func TestADrainFailsIfAnotherOperatorUndrainsTheNode(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, "hook \"h\" {\nat = \"before-stop\"\nexec = [\"/bin/true\", \"slow\"]\n}\n")
		failWhen(w, "slow", func(bubble.Call) bool { time.Sleep(2 * time.Second); return false })
		time.AfterFunc(time.Second, func() { bubble.Try(a, api.OpUndrain, api.MemberRequest{Name: "a"}) })
		_, err := bubble.Try(b, api.OpDrain, api.MemberRequest{Name: "a"})
		wantFailure(w, err, "has undrained a")
		time.Sleep(3 * time.Second)
		failWhen(w, "slow", func(bubble.Call) bool { return false })
	})
}

func TestAMoveIsConfirmedByTheServicesThatFollowIt(t *testing.T) {
	for _, kind := range []string{"healthy", "healthy drain", "paused", "switchover", "drain", "db fails"} {
		t.Run(kind, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startCheckedDB(w, "")
				a.Apply(checkedDB("") + "\nservice \"app\" {\nnodes = [\"a\", \"b\"]\nrequires = [\"db\"]\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n")
				time.Sleep(2 * time.Second)
				db, want := api.MoveRequest{Service: "db"}, "aa"
				switch kind {
				case "healthy":
					bubble.Do(a, api.OpSwitchover, db)
					want = "bb"
				case "healthy drain":
					bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
					want = "bb"
				case "paused":
					bubble.Do(a, api.OpPause, api.PauseRequest{Service: "app"})
					bubble.Do(a, api.OpSwitchover, db)
					want = "ba"
				case "switchover":
					b.Break("app")
					_, err := bubble.Try(a, api.OpSwitchover, db)
					wantFailure(w, err, "was rolled back", "app was not healthy")
				case "drain":
					b.Break("app")
					_, err := bubble.Try(a, api.OpDrain, api.MemberRequest{Name: "a"})
					wantFailure(w, err, "was rolled back", "app was not healthy")
				case "db fails":
					b.Break("db")
					_, err := bubble.Try(a, api.OpSwitchover, db)
					wantFailure(w, err, "exit status 1")
				}
				if got := w.RunsOn("db") + w.RunsOn("app"); got != want {
					w.Errorf("db and app run on %q, want %q", got, want)
				}
			})
		})
	}
}
