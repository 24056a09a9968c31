package supervise

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/unit"
)

// A stop command that polls for the end of its process would otherwise stop the next run too.
func TestAStartWaitsForTheStopCommandOfThePreviousRun(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		defer launch.Simulate(func(context.Context, launch.Program) (launch.Result, error) {
			time.Sleep(time.Second)
			return launch.Result{Code: 1}, nil
		})()
		s.procs[0].spec.Stop = []string{"slow"}
		s.serve()
		stop := s.begin(s.Stop)
		u.exited <- unit.End{}
		must(t, <-stop)
		start := s.begin(s.activate)
		time.Sleep(time.Second - 1)
		s.expect("stopped", Stopped)
		time.Sleep(time.Nanosecond)
		u.started <- nil
		must(t, <-start)
		if synctest.Wait(); u.terminated.Load() || strings.Contains(s.log.String(), "sending the stop signal") {
			t.Errorf("the command failed after its process had exited, and a signal was sent or announced:\n%s", s.log.String())
		}
	})
}
