package service

import (
	"testing"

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
