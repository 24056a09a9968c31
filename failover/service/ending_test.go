package service

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
)

// stuckGate does not shut: what is open stays so until its deadline.
type stuckGate struct{ err error }

func (g stuckGate) Refresh(cluster.ServiceNo, cluster.Instant) error { return g.err }
func (g stuckGate) Close(cluster.ServiceNo) error                    { return g.err }

// A new spec may take a service down here in the moment in which its tenure ends.
func TestAnOrderToShutAServiceThatIsBeingEndedIsAnsweredWhenNothingOfItActsAnyMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told []decide.Shut
		s := bare(t, new(started), func(e decide.Event) { told = append(told, e.(decide.Shut)) })
		began, open := time.Now(), errors.New("nft: no memory")
		s.shut, s.ended = make(chan struct{}), make(chan struct{})
		s.w.Now = func() cluster.Instant { return cluster.Instant(time.Since(began)) }
		s.w.Gate, s.w.Raise = stuckGate{open}, func(*alarm.Kind, string, ...any) {}
		s.until.Store(int64(10 * time.Second))
		answered := make(chan struct{})
		go func() { defer close(answered); s.TellShut(t.Context(), 4) }()
		s.ShutForGood()
		time.Sleep(2 * time.Second) // its processes take that long to stop
		if len(told) > 0 {
			t.Errorf("it runs, and the answer is %+v", told[0])
		}
		close(s.ended)
		<-answered
		if len(told) != 2 || !errors.Is(told[0].Err, open) || told[1].Err != nil || told[1].Epoch != 4 {
			t.Fatalf("%+v", told)
		}
		if took := time.Since(began); took != 10*time.Second {
			t.Errorf("everything was said to be shut after %v, and the gate was open for 10 s", took)
		}
	})
}

func TestAGateThatStaysOpenAtShutdownRaisesAnAlarm(t *testing.T) {
	withRig(t, "vip", func(r *rig) {
		r.inject("close-gate", errInjected)
		r.ShutForGood()
		r.wantAlarm(alarm.Gate, true)
	})
}

func TestAQueuedCloseWaitsForAnOpenGateAtShutdown(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.exit()
		r.trace()
		r.orders <- orderClose{gate: errInjected, passes: r.lease().Deadline}
		go r.retire(nil)
		r.want("NOT-SHUT")
		time.Sleep(rigLease)
		r.want("SHUT")
	})
}

func TestAStopThatAFullQueueRefusesDoesNotBlockLaterStarts(t *testing.T) {
	withRig(t, "after-start", func(r *rig) {
		r.inject("after-start", errHangs)
		r.promote()
		r.trace()
		for range cap(r.orders) {
			r.OrderStandby()
		}
		if r.OrderRest() != nil {
			r.t.Error("a full queue accepts an operation")
		}
		time.Sleep(2 * time.Second)
		r.OrderRestart(decide.Restart{Ordered: true})
		r.want("stop start-active after-start")
	})
}

func TestTheStopTimeIncludesStopHooksAndTheCleanupOfDisks(t *testing.T) {
	for features, want := range map[string]time.Duration{"after-start": 5, "before-stop after-stop": 7, "disk": 15} {
		withRig(t, features, func(r *rig) {
			if got := r.StopTime(); got != want*time.Second {
				r.t.Errorf("%s: the stop time is %v", features, got)
			}
		})
	}
}

func TestTheProcessesOfAServiceIncludeItsUnits(t *testing.T) {
	s := &Runner{Group: simulatedGroup(t), Units: simulatedGroup(t)}
	if ids := s.CgroupIDs(); !ids[s.Group.ID()] || !ids[s.Units.ID()] {
		t.Errorf("the cgroups are %v", ids)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	must(t, s.WaitEnded(ctx))
	must(t, os.WriteFile(filepath.Join(s.Units.Path(), "cgroup.events"), []byte("populated 1\nfrozen 0\n"), 0o600))
	wantError(t, s.WaitEnded(ctx), "did not exit")
}
