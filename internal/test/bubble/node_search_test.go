package bubble_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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
	})
}

func TestARepairedNodeIsTriedAgainWhereverItIsListed(t *testing.T) {
	for repaired, name := range []string{"a", "b", "c"} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				all := w.Site("paris", "a", "b", "c")
				all[0].Apply(onThreeNodes(checkedDB(pageCheck)))
				time.Sleep(20 * time.Second)
				for _, m := range all {
					m.Break("db")
				}
				time.Sleep(time.Minute)
				all[repaired].Repair("db")
				for i := 0; i < 60 && w.RunsOn("db") == ""; i++ {
					time.Sleep(10 * time.Second)
				}
				wantActiveWithin(w, name, 0)
			})
		})
	}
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
