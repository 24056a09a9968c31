package service

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

func TestAnAbortedMoveCompletesTheStartThatItInterrupted(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.inject("start-active", errHangs)
		r.promote()
		r.trace()
		r.OrderPrepare(decide.Prepare{Epoch: 1})
		r.want("stop DRAINED")
		r.inject("start-active", nil)
		r.OrderRestore(decide.Restore{Epoch: 1})
		r.wantHealth("ready")
		r.wantRecorded("processes running")
		if epoch, _ := r.Serving(); epoch != 1 {
			r.t.Errorf("clients are sent to epoch %d", epoch)
		}
	})
}

func TestAFailedBeforeAnnounceHookIsRetriedBeforeTheProcessesStart(t *testing.T) {
	withRig(t, "vip before-announce", func(r *rig) {
		r.inject("before-announce", errInjected)
		r.promote()
		r.trace()
		r.OrderPrepare(decide.Prepare{Epoch: 1})
		r.OrderRestore(decide.Restore{Epoch: 1})
		r.want("stop DRAINED before-announce")
		r.OrderRestart(decide.Restart{Ordered: true})
		r.want("stop before-announce")
		r.wantHealth("failed failover")
		r.inject("before-announce", nil)
		r.OrderRestart(decide.Restart{Ordered: true})
		r.want("stop before-announce claim-vip reset-clients start-active")
		r.wantHealth("ready")
	})
}

func TestNothingIsStartedIfAStopIsAlreadyQueued(t *testing.T) {
	withRig(t, "before-start may-fail after-start", func(r *rig) {
		r.inject("before-start", errHangs)
		r.promote()
		r.trace()
		r.OrderPrepare(decide.Prepare{Epoch: 1})
		time.Sleep(time.Second)
		r.want("stop DRAINED")
	})
}

func TestAnInterruptedStartDoesNotCountAsASuccess(t *testing.T) {
	withRig(t, "after-start", func(r *rig) {
		r.inject("start-active", errHangs)
		r.promote()
		r.trace()
		r.OrderPrepare(decide.Prepare{Epoch: 1})
		r.want("stop DRAINED")
	})
}

func TestAServiceThatReturnsAfterAMoveIsSupervisedAgain(t *testing.T) {
	for _, sawBegin := range []bool{true, false} {
		withRig(t, "before-stop", func(r *rig) {
			r.serve()
			r.OrderPrepare(decide.Prepare{Epoch: 1})
			r.trace()
			r.CloseTenure(decide.Close{Epoch: 1, Planned: true})
			if r.trace(); sawBegin {
				r.OrderPrepare(decide.Prepare{Epoch: 1}) // it is too late, and must not affect the next tenure
				r.trace()
				r.BeginTenure(decide.Begin{Epoch: 2})
			}
			lease := r.lease()
			lease.Epoch = 2
			r.Extend(lease)
			r.trace()
			r.OrderRestart(decide.Restart{Ordered: true})
			r.want("before-stop stop start-active")
		})
	}
}

// mount(8) may leave a helper in the service's cgroup.
func TestAServiceWithOnlyADiskIsFrozenBeforeItsRelease(t *testing.T) {
	withRig(t, "disk", func(r *rig) {
		r.change(func(s *cluster.ServiceSpec) { s.Processes = nil })
		r.serve()
		r.CloseTenure(decide.Close{Epoch: 1})
		r.want("guard freeze SHUT kill thaw unmount guard unmount")
	})
}

func TestARestartRetriesAFailedAddressAssignment(t *testing.T) {
	withRig(t, "vip", func(r *rig) {
		r.inject("claim-vip", errInjected)
		r.promote()
		r.trace()
		r.OrderRestart(decide.Restart{Ordered: true})
		r.want("stop claim-vip")
		r.wantHealth("failed failover")
		r.inject("claim-vip", nil)
		r.OrderRestart(decide.Restart{Ordered: true})
		r.want("stop claim-vip reset-clients start-active")
		r.wantHealth("ready")
	})
}

// The core keeps this report until the next runner has started the service.
func TestAServiceIsNotReadyOnceItStopsToBeRecreated(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		<-r.OrderRest()
		r.wantHealth("unready")
	})
}
