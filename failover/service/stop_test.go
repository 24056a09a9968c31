package service

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/decide"
)

func TestAShutdownSyncsEvenAfterAnError(t *testing.T) {
	for fault, want := range map[string]string{"": "DRAINED", "stop": "NOT-DRAINED", "flush": "NOT-DRAINED", "sync": "NOT-DRAINED"} {
		withRig(t, "data", func(r *rig) {
			r.serve()
			r.inject(fault, errInjected)
			r.OrderPrepare(decide.Prepare{Epoch: 1, Stop: true, Sync: true})
			r.want("stop flush sync " + want)
		})
	}
}

func TestADeniedProgramPointsToVerify(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		r.noteFailure("cannot open PG_VERSION: Permission denied", "failover")
		r.wantHealth("failed failover")
		r.locked(func() {
			if !strings.Contains(fmt.Sprint(r.health), "hanode verify db") {
				r.t.Errorf("the health is %+v", r.health)
			}
		})
	})
}

func TestAShutdownDuringAKillIsNotAFailure(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		r.inject("kill", errHangs)
		r.CloseTenure(decide.Close{Epoch: 1})
		r.want("guard freeze SHUT kill")
		must(r.t, r.exit())
		r.locked(func() {
			if strings.Contains(fmt.Sprint(r.health), "cannot be killed") {
				r.t.Errorf("the health is %+v", r.health)
			}
		})
	})
}

func TestReleasedProcessesStayFrozenUntilTheyAreKilled(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		r.inject("kill", errInjected)
		r.CloseTenure(decide.Close{Epoch: 1})
		time.Sleep(1500 * time.Millisecond)
		r.want("guard freeze SHUT kill kill")
		r.wantHealth("failed")
		r.inject("kill", nil)
		time.Sleep(time.Second)
		if calls := r.trace(); !strings.HasPrefix(calls, "kill thaw") {
			r.t.Errorf("the calls after the kill has succeeded are %q", calls)
		}
		r.wantHealth("ready")
	})
}
