package memory_test

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/memory/region"
)

// A Bump is the same tenure in the next epoch, whether the page or the facts say it first.
func TestACheckpointAtABumpIsTaken(t *testing.T) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 1 << 20})
	for i := range 4 {
		l.epoch++
		told := make(chan struct{})
		tell := func() { l.tell(a, b); close(told) }
		if i%2 == 0 {
			tell()
		} else {
			a.page.Set(l.epoch, 1<<62, page.Active)
			time.AfterFunc(5*time.Millisecond, tell)
		}
		put(r, 0, uint64(i+1))
		if err := r.Checkpoint(); err != nil {
			t.Errorf("epoch %d: %v", l.epoch, err)
		}
		<-told
		a.page.Set(l.epoch, 1<<62, page.Active)
	}
}

func TestNoCheckpointIsTakenAfterTheLeaseWasSeenToEnd(t *testing.T) {
	l, a, _ := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 1 << 20})
	a.page.Set(l.epoch, boottime.Now(), page.Active)
	put(r, 0, 1)
	if err := r.Checkpoint(); err == nil {
		t.Error("a checkpoint after the lease")
	}
	a.page.Set(l.epoch, 1<<62, page.Active)
	if err := r.Checkpoint(); err == nil {
		t.Error("a checkpoint after a deadline that was written too late")
	}
}

// A server that does not get a processor for long reads the clock after the deadline that it knows, which was extended in time.
func TestACheckpointIsTakenThoughTheDeadlineIsExtendedWhileItIsLookedAt(t *testing.T) {
	l, a, _ := pair(t)
	last := boottime.Now().Add(time.Hour)
	a.page.Set(l.epoch, last, page.Active)
	a.SetClock(func() cluster.Instant {
		a.page.Set(l.epoch, 1<<62, page.Active)
		return last.Add(time.Second)
	})
	r := open(t, dial(t, a), "calls", region.Options{Size: 1 << 20})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Error(err)
	}
}
