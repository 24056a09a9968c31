package bubble_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// db has automatic site failover, and web does not. db recovers on a after each event.
func TestAStalledNodeStaysUnlessASiteFailoverIsNeeded(t *testing.T) {
	for _, event := range []string{"crash", "failed check", "ignored check", "other site down"} {
		t.Run(event, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				sites := startTwoSites(w, "c")
				a := sites.on["a"]
				_, token := w.Arbiter("arbiter")
				bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
				time.Sleep(5 * time.Second)
				var failing atomic.Bool
				failWhen(w, "page", func(bubble.Call) bool { return failing.Load() })
				policy := "restarts = 3\nbackoff = \"1s\""
				if event == "ignored check" {
					policy = "restarts = 0\nthen = \"ignore\""
				}
				a.Apply(twoSiteSpec(w, "site_failover = \"automatic\"\nmax_loss = \"1m\"\n"+pageCheck+"on_failure {\n"+policy+"\n}", ""))
				time.Sleep(30 * time.Second)
				a.DelayLog(time.Second)
				time.Sleep(20 * time.Second)
				switch event {
				case "crash":
					a.Crash("db")
				case "failed check":
					failing.Store(true)
					time.Sleep(5 * time.Second)
					failing.Store(false)
				case "ignored check":
					failing.Store(true)
					time.Sleep(30 * time.Second)
					failing.Store(false)
				case "other site down":
					w.Kill(sites.on["c"])
					time.Sleep(10 * time.Second)
					a.Break("db")
					time.Sleep(30 * time.Second)
					a.Repair("db")
				}
				time.Sleep(40 * time.Second)
				if on := w.RunsOn("web"); on != "a" || w.RunsOn("db") != "a" {
					w.Errorf("web runs on %q and db on %q. The daemon on a is running: %v", on, w.RunsOn("db"), a.Up())
				}
			})
		})
	}
}

func TestANodeDoesNotDropItsSuccessorEarlyInAStall(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, withVolume, "")
		a.DelayLog(time.Second)
		awaitAlarm(w, a, alarm.StoreStalled, "")
		time.Sleep(time.Second)
		w.Partition([]*bubble.Machine{a}, []*bubble.Machine{b})
		time.Sleep(3 * time.Second)
		w.Heal()
		time.Sleep(30 * time.Second)
		if on := w.RunsOn("db"); on != "b" {
			w.Errorf("db runs on %q, and %v are in sync. The daemon on a is running: %v", on, b.State().ServiceByName("db").Lock.InSync.List(), a.Up())
		}
	})
}

// db requires proxy, which fails on a for a few seconds.
func TestAServiceDoesNotGiveWayWhileNobodyCanCommit(t *testing.T) {
	for name, broken := range map[string]string{"one node": "a", "both nodes": "ab"} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b, witness := startDB(w, `requires = ["proxy"]`,
					"service \"proxy\" {\nrun = \"everywhere\"\nnodes = [\"a\", \"b\"]\nprocess \"main\" { start = [\"/bin/true\"] }\n}")
				time.Sleep(5 * time.Second)
				for _, m := range []*bubble.Machine{a, b, witness} {
					m.DelayLog(time.Second)
				}
				time.Sleep(12 * time.Second)
				if a.Break("proxy"); broken == "ab" {
					b.Break("proxy")
				}
				time.Sleep(8 * time.Second)
				a.Repair("proxy")
				b.Repair("proxy")
				time.Sleep(30 * time.Second)
				if on, stops := w.RunsOn("db"), len(w.Calls("stop")); on != "a" {
					w.Errorf("db runs on %q after %d stops, although proxy runs on %q", on, stops, w.RunsOn("proxy"))
				}
			})
		})
	}
}

func TestNoMoveBeginsWithADeadVoterAndAStalledOne(t *testing.T) {
	for _, stalled := range []int{0, 1} {
		bubble.Run(t, func(w *bubble.World) {
			a, b, witness := startDB(w, "", "")
			[]*bubble.Machine{a, b}[stalled].DelayLog(time.Second)
			w.Kill(witness)
			time.Sleep(8 * time.Second)
			_, err := bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
			mentions(w, err, "has no leader")
			awaitActive(w, "a")
		})
	}
}

// db fails on a while the link between a node and the witness is down.
func TestAPartialPartitionDoesNotLookLeaderless(t *testing.T) {
	for _, cut := range [][2]int{{0, 2}, {1, 2}} {
		for _, blocked := range []bool{false, true} {
			bubble.Run(t, func(w *bubble.World) {
				a, b, witness := startDB(w, "", "")
				all := []*bubble.Machine{a, b, witness}
				if one, other := all[cut[0]], all[cut[1]]; blocked {
					w.BlockConnections(one, other)
					w.BlockConnections(other, one)
				} else {
					w.Partition([]*bubble.Machine{one}, []*bubble.Machine{other})
				}
				time.Sleep(8 * time.Second)
				a.Break("db")
				awaitActive(w, "b")
			})
		}
	}
}

// b is pinned and isolated, and the previous spec gives its address to a service on a.
func TestARevertDoesNotReuseTheAddressOfAPinnedService(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b")
		a, b := all[0], all[1]
		web := func(vip string) string {
			return "service \"web\" {\nnodes = [\"a\"]\nprocess \"main\" { start = [\"/bin/true\"] }\n" + vip + "}"
		}
		a.Apply(dbSpec("", web(withVIP)))
		time.Sleep(5 * time.Second)
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "web", Action: api.ActionStop})
		a.Apply(dbSpec(withVIP, web("")))
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "web", Action: api.ActionStart})
		time.Sleep(5 * time.Second)
		w.Isolate(b)
		time.Sleep(5 * time.Second)
		_, err := bubble.Try(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
		mentions(w, err, "may still be running")
		_, err = bubble.Try(a, api.OpApply, api.ApplyRequest{Text: w.Spec(dbSpec("", web(withVIP)))})
		mentions(w, err, "pinned to b")
		time.Sleep(5 * time.Second)
		if a.Answers("192.0.2.1") && b.Answers("192.0.2.1") {
			w.Error("both nodes answer at the address")
		}
	})
}
