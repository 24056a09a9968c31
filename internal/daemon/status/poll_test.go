package status

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
)

func TestConcurrentWaitsShareAStatusThatIsNewerThanTheirStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var reads atomic.Int32
		r.reporter.ActiveAlarms = func() []notify.Standing {
			reads.Add(1)
			time.Sleep(10 * time.Millisecond)
			return nil
		}
		var waits sync.WaitGroup
		wait := func(want string) {
			waits.Go(func() {
				var got string
				err := r.reporter.UntilService(t.Context(), "db", nil, func(s *api.Service) bool {
					got, s.Active = s.Active, "modified"
					return true
				})
				if err != nil || got != want {
					t.Errorf("db is active on %q (%v), want %s", got, err, want)
				}
			})
		}
		wait("a")
		synctest.Wait()
		r.Grant("db", "b")
		for range 100 {
			wait("b")
		}
		if waits.Wait(); reads.Load() != 2 {
			t.Errorf("the status was read %d times, want 2", reads.Load())
		}
	})
}
