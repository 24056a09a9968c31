package bubble_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// db runs on a, and may run on b. The disks recover one after the other, and that of a last.
func TestAStalledLogStopsNoServiceWhileNobodyCanCommit(t *testing.T) {
	for _, c := range []struct{ members, stalled, dead string }{
		{"abw", "wba", ""}, {"abw", "wa", ""}, {"abw", "ba", ""}, {"abw", "wb", ""}, {"abw", "a", "b"}, {"abw", "a", "w"},
		{"ab", "a", ""}, {"ab", "ba", ""},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				all := w.Site("paris", strings.Split(c.members, "")...)
				named := func(name rune) *bubble.Machine { return all[strings.IndexRune(c.members, name)] }
				all[0].Apply(dbSpec("", ""))
				awaitActive(w, "a")
				time.Sleep(10 * time.Second)
				for _, name := range c.dead {
					w.Kill(named(name))
				}
				for _, name := range c.stalled {
					named(name).DelayLog(time.Second)
				}
				time.Sleep(30 * time.Second)
				for _, name := range c.stalled {
					named(name).DelayLog(0)
					time.Sleep(time.Second)
				}
				time.Sleep(15 * time.Second)
				if on, starts := w.RunsOn("db"), len(w.Calls("start")); on != "a" || starts != 1 {
					w.Fatalf("db runs on %q after %d starts, want it undisturbed on a", on, starts)
				}
				if hasAlarm(all[0], alarm.StoreHopeless, "") {
					w.Error("the alarm outlasts the stall")
				}
			})
		})
	}
}

func TestANodeLeavesOnceOnlyItsOwnLogIsStalled(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, "", "")
		a.DelayLog(time.Second)
		witness.DelayLog(time.Second)
		time.Sleep(20 * time.Second)
		witness.DelayLog(0)
		awaitActive(w, "b")
		awaitAlarm(w, b, alarm.NodeSilent, "a ")
	})
}

func TestANodeWithAStalledLogDoesNotDropItsSuccessor(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, withVolume, "")
		a.DelayLog(time.Second)
		witness.DelayLog(time.Second)
		time.Sleep(15 * time.Second)
		w.Partition([]*bubble.Machine{a}, []*bubble.Machine{b})
		time.Sleep(5 * time.Second)
		witness.DelayLog(0)
		awaitActive(w, "b")
	})
}

func TestAStalledLogDoesNotKeepAFailedServiceAtItsSite(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := startTwoSites(w, "c").on["a"]
		_, token := w.Arbiter("arbiter")
		bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
		time.Sleep(5 * time.Second)
		a.Apply(twoSiteSpec(w, "site_failover = \"automatic\"\nmax_loss = \"1m\"", ""))
		time.Sleep(30 * time.Second)
		a.DelayLog(time.Second)
		if time.Sleep(20 * time.Second); w.RunsOn("db") != "a" {
			w.Fatal("the stall has stopped a healthy service")
		}
		a.Break("db")
		awaitActive(w, "c")
		if time.Sleep(10 * time.Second); w.RunsOn("web") != "a" {
			w.Error("the site failover of db has stopped web")
		}
	})
}

func TestADeadStandbyIsDroppedAfterAStalledLogHasRecovered(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, withVolume, "")
		for _, delay := range []time.Duration{time.Second, 0} {
			a.DelayLog(delay)
			witness.DelayLog(delay)
			time.Sleep(15 * time.Second)
		}
		w.Kill(b)
		w.Until("a continues alone", func() bool { return a.State().ServiceByName("db").Lock.InSync.Len() == 1 })
		w.Must(a.WriteFile("$DIR/db/file", "written alone"))
	})
}

func TestNoMoveBeginsWhileNobodyCanCommit(t *testing.T) {
	for _, stalled := range []string{"abw", "aw", "bw"} {
		bubble.Run(t, func(w *bubble.World) {
			a, _, _ := startDB(w, "", "")
			delay := func(d time.Duration) {
				for _, m := range w.Machines() {
					if strings.Contains(stalled, m.Name) {
						m.DelayLog(d)
					}
				}
				time.Sleep(8 * time.Second)
			}
			delay(time.Second)
			_, err := bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
			mentions(w, err, "has no leader")
			a.Break("db")
			time.Sleep(3 * time.Second)
			a.Repair("db")
			awaitActive(w, "a")
			time.Sleep(10 * time.Second)
			delay(0)
			bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
		})
	}
}

// db cannot move without an operator, so only the exit of the daemon would stop it.
func TestANodeStaysIfTheOtherLogsStallAfterItsOwn(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b", "w")
		a, witness := all[0], all[2]
		a.Apply(dbSpec(`failover = "manual"`, ""))
		awaitActive(w, "a")
		time.Sleep(5 * time.Second)
		a.DelayLog(time.Second)
		awaitAlarm(w, a, alarm.StoreStalled, "")
		time.Sleep(5 * time.Second)
		witness.DelayLog(time.Second)
		time.Sleep(30 * time.Second)
		if on := w.RunsOn("db"); on != "a" || !a.Up() {
			w.Errorf("db runs on %q, want it undisturbed on a", on)
		}
	})
}
