package supervise

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/base/cgroup"
)

func TestAStopFailsIfTheProcessOutlivesTheKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := cgroup.Simulated(t.TempDir()).Group("svc")
		if err != nil {
			t.Fatal(err)
		}
		s := &Supervisor{cfg: Config{Service: "svc", Group: g}}
		p := newProc(s, sh("p", forever))
		p.group = g
		began, neverExits := time.Now(), make(chan error)
		err = s.finish(within(t, time.Minute), p, neverExits)
		if err == nil || !strings.Contains(err.Error(), "process p is still running after it was killed") {
			t.Errorf("the stop returned %v", err)
		}
		if took := time.Since(began); took != time.Minute+killWait {
			t.Errorf("the stop gave up after %v", took)
		}
	})
}
