package bubble_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// startSlowStopper starts db, which takes longer than a lease to stop, and then writes the file "last".
func startSlowStopper(w *bubble.World, mode string) map[string]*bubble.Machine {
	return startSlowStopperWith(w, mode, "", "")
}

func startSlowStopperWith(w *bubble.World, mode, keys, blocks string) map[string]*bubble.Machine {
	all := w.Site("paris", "a", "b", "w")
	named := map[string]*bubble.Machine{"a": all[0], "b": all[1], "w": all[2]}
	all[0].Apply(dbSpec(fmt.Sprintf(`volume "data" {
  path = "$DIR/db"
  mode = %q
}
hook "h" {
  at   = "before-stop"
  exec = ["/bin/true", "stopping"]
}
%s`, mode, keys), blocks))
	awaitActive(w, "a")
	time.Sleep(3 * time.Second)
	w.OnProgram("stopping", func(c bubble.Call) (int, string) {
		select {
		case <-time.After(4 * time.Second):
			_ = named[c.Node].WriteFile("$DIR/db/last", "written") // the tests read it
		case <-c.Context.Done():
		}
		return 0, ""
	})
	return named
}

func wantLastWrite(w *bubble.World, named map[string]*bubble.Machine) {
	w.Helper()
	w.Until("db runs", func() bool { return w.RunsOn("db") != "" })
	active := named[w.RunsOn("db")]
	if got, err := active.ReadFile("$DIR/db/last"); got != "written" {
		w.Errorf("the write during the stop is lost: %q, %v", got, err)
	}
	if lost := bubble.Do(active, api.OpExplain, "db").Decision.Lost; lost != "no acknowledged writes" {
		w.Errorf("explain states the loss as %q", lost)
	}
}

func TestMembersThatShutDownTogetherLetTheServiceStopAndFlush(t *testing.T) {
	for _, c := range []struct {
		order, mode string
		apart       time.Duration
	}{
		{"a b w", "sync-on-fsync", 0},
		{"a b w", "sync", time.Second},
		{"a w b", "sync", 3 * time.Second},
		{"w b a", "async", 100 * time.Millisecond},
		{"w b a", "sync", 2 * time.Second},
		{"b w a", "sync-on-fsync", 3 * time.Second},
		{"b a w", "async", time.Second},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				named := startSlowStopper(w, c.mode)
				began := time.Now()
				var stopping sync.WaitGroup
				for _, name := range strings.Fields(c.order) {
					stopping.Go(named[name].Stop)
					time.Sleep(c.apart)
				}
				if stopping.Wait(); time.Since(began) > 15*time.Second {
					w.Errorf("the shutdown took %v", time.Since(began))
				}
				for _, m := range named {
					m.Start()
				}
				wantLastWrite(w, named)
			})
		})
	}
}

func TestAServiceThatStoppedForItsQuorumStartsAgainWhenAVoterReturns(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		named := startSlowStopper(w, "sync-on-fsync")
		named["b"].Stop()
		time.Sleep(5 * time.Second)
		var stopping sync.WaitGroup
		stopping.Go(named["w"].Stop)
		time.Sleep(time.Second)
		named["b"].Start()
		stopping.Wait()
		w.Until("db has restarted", func() bool { return len(w.Calls("start")) > 1 })
		wantLastWrite(w, named)
	})
}

func TestAShutdownThatLeavesTheLeaseIntactStopsNothing(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		named := startSlowStopper(w, "sync")
		for _, name := range []string{"w", "b"} { // the service is sticky by the time that b stops
			began := time.Now()
			if named[name].Stop(); time.Since(began) > 2*time.Second {
				w.Errorf("the shutdown of %s took %v", name, time.Since(began))
			}
			time.Sleep(8 * time.Second)
		}
		if w.RunsOn("db") != "a" || len(w.Calls("stopping")) > 0 {
			w.Error("db was stopped")
		}
	})
}

func TestAServiceWithRequiredFencingIsFlushedAndCleanedUpAtShutdown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		named := startSlowStopperWith(w, "sync-on-fsync", `fence = "required"`, fenceDevice)
		power := newPowerSwitch(w, named["a"])
		began := time.Now()
		var stopping sync.WaitGroup
		for _, m := range named {
			stopping.Go(m.Stop)
		}
		if stopping.Wait(); time.Since(began) > 15*time.Second {
			w.Errorf("the shutdown took %v", time.Since(began))
		}
		named["b"].Start()
		named["w"].Start()
		if wantLastWrite(w, named); power.off.Load() {
			w.Error("a was powered off, although it had shut down cleanly")
		}
	})
}

func TestADaemonExitsPromptlyAtEveryMomentOfItsStart(t *testing.T) {
	for _, quorum := range []bool{true, false} {
		bubble.Run(t, func(w *bubble.World) {
			a, b, witness := startDB(w, `volume "data" { path = "$DIR/db" }`, "")
			if w.Kill(a, b); !quorum {
				w.Kill(witness)
			}
			for delay := time.Duration(0); delay < 4*time.Second; delay += time.Millisecond + delay/2 {
				a.Start()
				time.Sleep(delay)
				began := time.Now()
				if a.Stop(); time.Since(began) > 10*time.Second {
					w.Errorf("quorum %v: the exit took %v after running for %v", quorum, time.Since(began), delay)
				}
			}
		})
	}
}

func TestADaemonExitsPromptlyAtEveryMomentOfAPromotion(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, `volume "data" { path = "$DIR/db" }`, "")
		for i, delay := 0, time.Duration(0); delay < 100*time.Millisecond; i, delay = i+1, 2*delay+100*time.Microsecond {
			if awaitProtected(w, a); w.RunsOn("db") != a.Name {
				a, b = b, a
			}
			var moving sync.WaitGroup
			moving.Go(a.Stop)
			if time.Sleep(delay); i%2 == 0 {
				w.Isolate(b)
			}
			began := time.Now()
			b.Stop()
			if moving.Wait(); time.Since(began) > 15*time.Second {
				w.Errorf("the exits took %v, beginning %v into the handover", time.Since(began), delay)
			}
			w.Heal()
			a.Start()
			b.Start()
			time.Sleep(3 * time.Second)
		}
	})
}
