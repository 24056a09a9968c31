package bubble_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func failovers(m *bubble.Machine) int { return len(m.State().ServiceByName("db").Moves) }

// interruptNetwork isolates all members from each other for a while.
func interruptNetwork(w *bubble.World, d time.Duration) {
	for _, m := range w.Machines() {
		w.Isolate(m)
	}
	time.Sleep(d)
	w.Heal()
}

// wantActiveWithin checks where db runs after so much simulated time.
func wantActiveWithin(w *bubble.World, node string, limit time.Duration) {
	w.Helper()
	time.Sleep(limit)
	if on := w.RunsOn("db"); on != node {
		w.Errorf("after %s, db runs on %q, want %s", limit, on, node)
	}
}

// startAtLimit returns with db on b, after its only permitted failover.
func startAtLimit(w *bubble.World, inside string) (a, b *bubble.Machine) {
	a, b, _ = startDB(w, inside, "")
	a.Apply(strings.Replace(dbSpec(inside, ""), `profile = "normal"`, "\n profile = \"normal\"\n max_failovers = 1\n", 1))
	w.Kill(a)
	awaitActive(w, "b")
	a.Start()
	time.Sleep(15 * time.Second)
	return a, b
}

func TestAServiceResumesInPlaceAfterTheWholeNetworkFailed(t *testing.T) {
	for _, inside := range []string{"", withVolume} {
		bubble.Run(t, func(w *bubble.World) {
			a, _, _ := startDB(w, inside, "")
			for _, ms := range []time.Duration{2000, 2000, 2000, 2000, 700, 1000, 4000, 8000, 30_000} {
				interruptNetwork(w, ms*time.Millisecond)
				wantActiveWithin(w, "a", 2*time.Second)
				time.Sleep(9 * time.Second)
			}
			if awaitProtected(w, a); failovers(a) != 0 {
				w.Errorf("%d failovers were counted", failovers(a))
			}
		})
	}
}

func TestAServiceResumesInPlaceAfterAllLinksWereDown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, withVIP, "")
		a.SetClientLink(false)
		b.SetClientLink(false)
		interruptNetwork(w, 5*time.Second)
		a.SetClientLink(true)
		b.SetClientLink(true)
		wantActiveWithin(w, "a", 2*time.Second)
		wantActiveWithin(w, "a", 20*time.Second)
	})
}

func TestAnActiveNodeThatMissesTheEndOfAnInterruptionIsReplaced(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, withVolume, "")
		interruptNetwork(w, 2*time.Second)
		w.Isolate(a)
		if wantActiveWithin(w, "b", 2*time.Second); failovers(b) != 0 {
			w.Error("the failover was counted")
		}
	})
}

func TestAnInterruptionOfTheStandbyDoesNotExcuseALaterFailure(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", "")
		w.Isolate(b)
		time.Sleep(2 * time.Second)
		w.Heal()
		time.Sleep(3 * time.Second)
		w.Kill(a)
		wantActiveWithin(w, "b", time.Second)
		w.Until("the failover is counted", func() bool { return failovers(b) == 1 })
	})
}

func TestAPausedServiceResumesInPlaceAfterItLostItsLease(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, _ := startDB(w, withVolume, "")
		bubble.Do(a, api.OpPause, api.PauseRequest{Service: "db"})
		w.Isolate(a)
		if time.Sleep(3 * time.Second); w.RunsOn("db") != "" {
			w.Fatal("db runs on " + w.RunsOn("db"))
		}
		w.Heal()
		wantActiveWithin(w, "a", 2*time.Second)
	})
}

// After a reboot its node could not resume, and the service would be down for the rest of the pause.
func TestAPausedServiceIsHandedOverAtShutdown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, _ := startDB(w, withVolume, "")
		bubble.Do(a, api.OpPause, api.PauseRequest{Service: "db"})
		a.Stop()
		wantActiveWithin(w, "b", time.Second)
	})
}

func TestTheLossOfANodeCausesAFailoverAtTheLimit(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startAtLimit(w, withVolume)
		if s := a.Service("db"); s.IfActiveFails != api.TakesOver("a") || s.Protection != api.Degraded {
			w.Errorf("%+v", s)
		}
		w.Kill(b)
		wantActiveWithin(w, "a", time.Second)
	})
}

func TestAServiceThatStaysDownAtTheLimitIsRetriedWithGrowingPauses(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startAtLimit(w, "")
		time.Sleep(time.Minute) // the time for which it was healthy does not count
		for i, m := range []*bubble.Machine{b, a} {
			m.Break("db")
			if time.Sleep(time.Minute<<i - time.Second); failovers(a) != 1+i {
				w.Fatalf("db has left %s too early", m.Name)
			}
			wantActiveWithin(w, []string{"a", "b"}[i], 15*time.Second)
			m.Repair("db")
			time.Sleep(5 * time.Second)
		}
	})
}

func TestTheRemedyAtTheLimitBeginsWithTheCauseOfTheFailure(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startAtLimit(w, "")
		b.Break("db")
		awaitAlarm(w, b, alarm.Down, "")
		mentions(w, a.Service("db").Remedy, "hanode service logs db", "does not affect a", "service clear db")
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionClear})
		wantActiveWithin(w, "a", 10*time.Second)
	})
}
