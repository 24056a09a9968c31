package bubble_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// These tests cover the search for a node on which a failed service starts.

func onThreeNodes(spec string) string { return strings.Replace(spec, `"b"]`, `"b", "c"]`, 1) }

func withOneFailover(spec string) string {
	return strings.Replace(spec, `profile = "normal"`, "\nprofile = \"normal\"\nmax_failovers = 1\n", 1)
}

// On a and b, the check passes after start_timeout, while the hook delays the move.
func TestAStartThatIsJustTooSlowCountsAsFailed(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var starts, startedAt atomic.Int64
		failWhen(w, "page", func(c bubble.Call) bool {
			n := int64(len(w.Calls("start")))
			if starts.Swap(n) != n {
				startedAt.Store(time.Now().UnixNano())
			}
			return c.Node != "c" && n > 1 && time.Since(time.Unix(0, startedAt.Load())) < 6*time.Second
		})
		w.OnProgram("drain", func(bubble.Call) (int, string) { time.Sleep(3 * time.Second); return 0, "" })
		a := w.Site("paris", "a", "b", "c")[0]
		a.Apply(onThreeNodes(checkedDB(pageCheck + "on_failure { restarts = 0 }\nhook \"drain\" {\nat = \"before-stop\"\nexec = [\"/bin/true\", \"drain\"]\n}")))
		time.Sleep(20 * time.Second)
		a.Crash("db")
		wantActiveWithin(w, "c", 40*time.Second)
		time.Sleep(10 * time.Second)
		mentions(w, a.Service("db").ProtectionReasons, api.ReasonStartFailed)
	})
}

// failEverywhere starts db on a, and then breaks it on all three nodes.
func failEverywhere(w *bubble.World, spec string) []*bubble.Machine {
	all := w.Site("paris", "a", "b", "c")
	all[0].Apply(onThreeNodes(spec))
	wantActiveWithin(w, "a", 15*time.Second)
	for _, m := range slices.Backward(all) {
		m.Break("db")
	}
	time.Sleep(20 * time.Second)
	return all
}

// awaitRetry waits for as long as the pauses at the failover limit can take.
func awaitRetry(w *bubble.World, done func() bool) {
	w.Helper()
	for range 20 * 60 {
		if done() {
			return
		}
		time.Sleep(time.Second)
	}
	w.Fatal("db did not reach the expected node within 20 simulated minutes")
}

func TestARepairedNodeIsTriedAgainWhereverItIsListed(t *testing.T) {
	const loaded = "service \"x\" {\nnodes = [\"c\"]\nload = 10\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n"
	for name, spec := range map[string]string{"a": checkedDB(pageCheck), "c": checkedDB(pageCheck), "c with a load": checkedDB(pageCheck+"load = 10\n") + loaded} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				all := failEverywhere(w, spec)
				repaired := all[name[0]-'a']
				awaitRetry(w, func() bool { return holderOf(repaired) != repaired.Name })
				repaired.Repair("db")
				awaitRetry(w, func() bool { return w.RunsOn("db") == repaired.Name })
			})
		})
	}
}

func holderOf(m *bubble.Machine) string {
	st := m.State()
	return st.MemberName(st.ServiceByName("db").Lock.Holder.Node)
}

// b is always preferred, because db fails there only after it has been ready.
func TestEachFailureOnAPreferredNodeTriesAnotherNode(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := failEverywhere(w, checkedDB(pageCheck))
		tried := map[string]bool{}
		for range 2 {
			all[1].Repair("db")
			awaitRetry(w, func() bool { return w.RunsOn("db") == "b" })
			time.Sleep(10 * time.Second)
			announced := all[1].Service("db").Standby
			all[1].Break("db")
			awaitRetry(w, func() bool { return holderOf(all[0]) != "b" })
			next := holderOf(all[0])
			if next != announced || tried[next] {
				w.Errorf("db went to %s, the status named %q, and %v had been tried", next, announced, tried)
			}
			tried[next] = true
		}
	})
}

func TestAHealthyNodeThatReturnsTakesOverAtOnce(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b", "c")
		all[0].Apply(onThreeNodes(checkedDB(pageCheck)))
		wantActiveWithin(w, "a", 15*time.Second)
		w.Kill(all[2])
		time.Sleep(5 * time.Second)
		all[1].Break("db")
		all[0].Break("db")
		awaitRetry(w, func() bool { return failovers(all[0]) == 3+2 }) // each node has waited for its pause
		time.Sleep(10 * time.Second)
		all[2].Start()
		wantActiveWithin(w, "c", 30*time.Second)
	})
}

func TestClearBeginsANewSearch(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b", "c", "d")
		all[0].Apply(withOneFailover(strings.Replace(checkedDB(pageCheck), `"b"]`, `"b", "c", "d"]`, 1)))
		wantActiveWithin(w, "a", 15*time.Second)
		for _, m := range slices.Backward(all) {
			m.Break("db")
		}
		time.Sleep(30 * time.Second)
		all[2].Repair("db")
		bubble.Do(all[0], api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionClear})
		wantActiveWithin(w, "c", 30*time.Second)
	})
}

func TestLostNodesDoNotDelayTheSearch(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b", "c")
		all[0].Apply(withOneFailover(onThreeNodes(checkedDB(pageCheck))))
		wantActiveWithin(w, "a", 10*time.Second)
		for i := range 3 {
			w.Kill(all[i%2])
			awaitActive(w, all[(i+1)%2].Name)
			all[i%2].Start()
			time.Sleep(20 * time.Second)
		}
		all[0].Break("db")
		w.Kill(all[1])
		wantActiveWithin(w, "c", 30*time.Second)
	})
}

// Each change of the hook discards the records of failed starts.
func TestTheSearchEndsWithoutRecordsOfFailedStarts(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		spec := func(version int) string {
			return withOneFailover(checkedDB(pageCheck + fmt.Sprintf("hook \"drain\" {\nat = \"before-stop\"\nexec = [\"/bin/true\", \"%d\"]\n}", version)))
		}
		all := w.Site("paris", "a", "b", "w")
		all[0].Apply(spec(0))
		wantActiveWithin(w, "a", 10*time.Second)
		all[0].Break("db")
		all[1].Break("db")
		for version := 1; version <= 12; version++ {
			time.Sleep(10 * time.Second)
			all[0].Apply(spec(version))
		}
		if n := failovers(all[0]); n != 1+2 {
			w.Errorf("db failed over %d times, want max_failovers and once from each node", n)
		}
	})
}

// Without checks, the service is up for a moment after every start.
func TestTheSearchEndsForAProgramThatKeepsExiting(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		spec := func(version int) string {
			return withOneFailover(checkedDB(fmt.Sprintf("hook \"drain\" {\nat = \"before-stop\"\nexec = [\"/bin/true\", \"%d\"]\n}", version)))
		}
		all := w.Site("paris", "a", "b", "w")
		all[0].Apply(spec(0))
		wantActiveWithin(w, "a", 15*time.Second)
		for i := 1; i <= 80; i++ {
			if time.Sleep(time.Second); i%7 == 0 {
				all[0].Apply(spec(i))
			}
			for _, m := range all[:2] {
				if w.RunsOn("db") == m.Name {
					m.Crash("db")
					time.Sleep(500 * time.Millisecond)
					m.Break("db")
					m.Repair("db")
					break
				}
			}
		}
		if n := failovers(all[0]); n == 0 || n > 4 {
			w.Errorf("db failed over %d times, want 1 to 4", n)
		}
	})
}

// db becomes ready before each failure, so no failed start is recorded.
func TestAFlappingServiceReachesANodeThatItHasNotLeft(t *testing.T) {
	const loaded = "service \"x\" {\nnodes = [\"c\"]\nload = 10\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n"
	const db = pageCheck + "on_failure { restarts = 0 }\n"
	for name, spec := range map[string]string{"listed last": checkedDB(db), "busiest": checkedDB(db+"load = 10\n") + loaded} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				all := w.Site("paris", "a", "b", "c")
				all[0].Apply(onThreeNodes(spec))
				wantActiveWithin(w, "a", 15*time.Second)
				for i, next := range []string{"b", "a", "c"} {
					if announced := all[i%2].Service("db").Standby; announced != next {
						w.Errorf("before failure %d, the status names %q, want %s", i+1, announced, next)
					}
					all[i%2].Crash("db")
					wantActiveWithin(w, next, 20*time.Second)
				}
			})
		})
	}
}

// Old decisions are discarded, so a node that has failed again needs a new record.
func TestEachFailedStartIsRecorded(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		failWhen(w, "page", func(c bubble.Call) bool { return w.RunsOn("db") != c.Node })
		a := failEverywhere(w, checkedDB(pageCheck))[0]
		awaitRetry(w, func() bool { return failovers(a) == 5 })
		var records []string
		for _, d := range a.State().Decisions {
			if d.Kind == state.KindStartTest {
				records = append(records, d.To)
			}
		}
		if want := []string{"b", "a", "c", "b"}; !slices.Equal(records, want) {
			w.Errorf("failed starts were recorded on %v, want %v", records, want)
		}
	})
}

// failTwice returns with db on a again, after it has failed over from a and from b.
func failTwice(w *bubble.World, spec string, fail func(*bubble.Machine)) (a *bubble.Machine) {
	all := w.Site("paris", "a", "b", "c")
	all[0].Apply(spec)
	wantActiveWithin(w, "a", 15*time.Second)
	for i, next := range []string{"b", "a"} {
		fail(all[i])
		wantActiveWithin(w, next, 20*time.Second)
	}
	return all[0]
}

func TestAFlappingServiceDoesNotStopAnotherService(t *testing.T) {
	for name, c := range map[string]struct{ db, x string }{
		"dependent": {"", "nodes = [\"a\", \"b\"]\nrequires = [\"db\"]"},
		"capacity":  {"load = 60\npriority = 90\n", "nodes = [\"c\"]\nload = 60\npriority = 10"},
		"apart":     {"apart = [\"x\"]\npriority = 90\n", "nodes = [\"c\"]\npriority = 10"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				spec := onThreeNodes(checkedDB(pageCheck+"on_failure { restarts = 0 }\n"+c.db)) +
					"service \"x\" {\n" + c.x + "\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n"
				w.Kill(failTwice(w, spec, func(m *bubble.Machine) { m.Crash("db") }))
				wantActiveWithin(w, "b", 20*time.Second)
				if w.RunsOn("x") == "" {
					w.Error("x is down")
				}
			})
		})
	}
}

func TestLostNodesKeepTheirPlaceInTheNodeList(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		w.Kill(failTwice(w, onThreeNodes(checkedDB(pageCheck)), func(m *bubble.Machine) {
			w.Kill(m)
			time.Sleep(5 * time.Second)
			m.Start()
		}))
		wantActiveWithin(w, "b", 10*time.Second)
	})
}
