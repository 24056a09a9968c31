package supervise

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
)

// allTurns takes every turn, so that whatever is to start has to wait, and returns what gives them back.
func allTurns(t *testing.T) (giveBack func()) {
	t.Helper()
	for range startsAtOnce {
		if turns.take(0) != nil {
			t.Fatal("something else begins")
		}
	}
	back := false
	giveBack = func() {
		for i := 0; i < startsAtOnce && !back; i++ {
			turns.giveBack()
		}
		back = true
	}
	t.Cleanup(giveBack)
	return giveBack
}

func TestAProcessWaitsForItsTurnAndCanBeStoppedMeanwhile(t *testing.T) {
	w := newWorld(t, nil, sh("db", forever))
	giveBack := allTurns(t)
	begin := func() chan error {
		ended := make(chan error, 1)
		go func() { ended <- w.Start(context.Background(), Active, 1) }()
		eventually(t, "it waits", func() (int, bool) {
			return 0, strings.HasPrefix(w.Processes()[0].Status, "waiting for other processes")
		})
		return ended
	}
	ended := begin()
	began := time.Now()
	if err := w.Stop(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err == nil {
		t.Error("the start succeeded although it was stopped")
	}
	tier.AtMost(t, "ending the start", time.Since(began), time.Second)
	ended = begin()
	if w.count(Started) != 0 {
		t.Error("it did not wait")
	}
	giveBack()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	w.event(Started, 1)
	eventually(t, "all turns are given back", func() (int, bool) {
		turns.mu.Lock()
		defer turns.mu.Unlock()
		return turns.free, turns.free == startsAtOnce
	})
}

func TestServicesOfAHigherPriorityBeginFirst(t *testing.T) {
	q := queue{free: 1}
	if q.take(0) != nil {
		t.Fatal("there is a turn, and it is not given")
	}
	var order []string
	waiting := map[string]*ticket{}
	for _, s := range []struct {
		name     string
		priority int
	}{{"first", 0}, {"second", 0}, {"gone", 200}, {"db", 100}, {"mail", 100}} {
		waiting[s.name] = q.take(s.priority)
	}
	q.leave(waiting["gone"])
	delete(waiting, "gone")
	for range 4 {
		q.giveBack()
		for name, w := range waiting {
			select {
			case <-w.turn:
				order = append(order, name)
				delete(waiting, name)
			default:
			}
		}
	}
	if got := strings.Join(order, " "); got != "db mail first second" {
		t.Errorf("they begin in the order %s", got)
	}
	late := q.take(0)
	q.giveBack()
	if q.leave(late); q.free != 1 { // it has got its turn, and does not want it any more
		t.Errorf("%d turns are free in the end", q.free)
	}
}

func TestAProcessThatWaitedForItsTurnDoesNotStartWithoutALease(t *testing.T) {
	pg, err := page.Create("svc")
	if err != nil {
		t.Fatal(err)
	}
	defer pg.Close()
	pg.Set(7, rt.Now().Add(time.Minute), page.Active)
	w := newWorld(t, func(c *Config) { c.Page = pg.File() }, sh("db", forever))
	giveBack := allTurns(t)
	ended := make(chan error, 1)
	go func() { ended <- w.Start(context.Background(), Active, 7) }()
	eventually(t, "it waits", func() (int, bool) {
		return 0, strings.HasPrefix(w.Processes()[0].Status, "waiting for other processes")
	})
	pg.Set(7, rt.Now(), page.Active) // the lease has run out
	giveBack()
	eventually(t, "held", func() (int, bool) { return 0, w.Processes()[0].State == "restarting" })
	if w.count(Started) != 0 {
		t.Error("started without a lease")
	}
	pg.Set(7, rt.Now().Add(time.Minute), page.Active)
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// A service that runs everywhere is started in epoch 0: nobody leases it.
func TestAProcessOfAServiceThatRunsEverywhereIsRestartedWithoutALease(t *testing.T) {
	pg, err := page.Create("svc")
	if err != nil {
		t.Fatal(err)
	}
	defer pg.Close()
	w := newWorld(t, func(c *Config) {
		c.Page = pg.File()
		c.OnFailure = cluster.OnFailure{Restarts: 5, Within: time.Minute, Backoff: time.Millisecond}
	}, sh("exporter", forever))
	if err := w.Start(within(t, tier.Timeout(10*time.Second)), Active, 0); err != nil {
		t.Fatal(err)
	}
	w.kill9(0)
	w.event(Started, 2)
}

func TestAStartSlotIsReturnedIfTheProcessNoLongerNeedsIt(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.serve()
		u.exited <- unit.End{}
		s.expect("restarting", Exited, Restarting)
		must(t, s.Stop(t.Context())) // the canceled back-off must not hold up the next start
		for _, wanted := range []bool{false, true} {
			giveBack := allTurns(t)
			if s.begin(s.activate); !wanted {
				must(t, s.Stop(t.Context()))
			}
			giveBack()
			if synctest.Wait(); u.allowed.Load() != wanted || (freeTurns() < startsAtOnce) != wanted {
				t.Fatalf("wanted: %v, started: %v, free slots: %d", wanted, u.allowed.Load(), freeTurns())
			}
		}
	})
}

func TestAStartSlotThatIsGrantedDuringShutdownIsNotLost(t *testing.T) {
	s := idle(t, sh("p", ""))
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		close(stop)
		for range 20 { // the actor may see either the slot or the shutdown first
			p, giveBack := newProc(s, s.cfg.Specs[0]), allTurns(t)
			p.myTurn()
			giveBack()
			synctest.Wait()
			if p.loop(stop); freeTurns() != startsAtOnce {
				t.Fatalf("%d slots are free", freeTurns())
			}
		}
	})
}
