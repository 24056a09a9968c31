package guard

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/stall"
	"github.com/hanode/hanode/internal/test/tier"
)

// Lateness is a promise about the worst case, so every round must keep the bound.
func TestTheGuardIsNeverLaterThanTheMachine(t *testing.T) {
	tier.Timing(t)
	const (
		rounds = 20
		ttl    = 150 * time.Millisecond
		bound  = 20 * time.Millisecond
	)
	l := startLocal(t)
	l.add(t)
	l.page.SetTTL(ttl)
	// Like the guard's writes, this write waits for the kernel's global cgroup lock.
	lock, err := os.OpenFile(l.group.Path()+"/cgroup.max.depth", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lock.Close() })
	machine := stall.Start(t, stall.Options{Priority: rt.Priority + 1, Probe: func() { lock.WriteString("max") }})
	wall, boot := time.Now(), rt.Now()
	if skew := time.Since(wall); skew > time.Millisecond { // a stall between the two readings
		wall, boot = time.Now(), rt.Now()
	}
	worst := time.Duration(0)
	for round := range rounds {
		l.run(t)
		deadline := rt.Now().Add(ttl)
		l.page.Set(1, deadline, page.Active)
		l.Look()
		told := rt.Now()
		check := func(e Event, due cluster.Instant) {
			due = max(due, told)
			stalled := machine.Between(wall.Add(due.Sub(boot)), wall.Add(e.At.Sub(boot)))
			late := e.At.Sub(due) - stalled
			if worst = max(worst, late); late > bound {
				t.Fatalf("round %d: %v %v late, of which the machine stalled for %v", round, e.What, e.At.Sub(due), stalled)
			}
		}
		for killed := false; !killed; { // a stall can skip the freeze
			select {
			case e := <-l.said:
				switch {
				case e.At < deadline.Add(-ttl): // of the round before
				case e.What == Froze:
					check(e, deadline.Add(-ttl*freezePart/100))
				case e.What == Killed:
					check(e, deadline)
					killed = true
				}
			case <-time.After(tier.Timeout(30 * time.Second)):
				t.Fatal("the guard did not kill the service")
			}
		}
		until(t, "empty", func() bool { p, _, _ := l.group.State(); return !p })
		l.page.Set(1, 0, page.Standby)
		until(t, "thawed", func() bool {
			b, _ := os.ReadFile(l.group.Path() + "/run/cgroup.freeze")
			return strings.HasPrefix(string(b), "0")
		})
	}
	t.Logf("at most %v later than the control threads", worst)
}
