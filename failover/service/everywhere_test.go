package service

import (
	"testing"
	"time"

	"github.com/hanode/hanode/failover/supervise"
)

func TestAServiceThatRunsEverywhereIsUpWhenItsChecksPass(t *testing.T) {
	withRig(t, "everywhere check", func(r *rig) {
		time.Sleep(time.Second)
		r.wantHealth("ready")
		r.onProcess(supervise.Event{Kind: supervise.Restarting, Role: supervise.Active})
		r.wantHealth("unready")
		time.Sleep(time.Second)
		r.wantHealth("ready")

		r.OrderKill()
		time.Sleep(time.Second)
		if r.wantHealth("unready"); len(r.Checks()) != 1 {
			r.t.Error("the check has no result after the kill")
		}
		r.OrderStandby()
		time.Sleep(time.Second)
		r.wantHealth("ready")
	})
}

func TestAServiceThatRunsEverywhereWithoutChecksIsUpWhenItHasStarted(t *testing.T) {
	withRig(t, "everywhere", func(r *rig) {
		r.OrderStandby() // it runs already
		if r.trace(); !r.IsSettled() || r.readyAt == 0 {
			r.t.Error("the service is still starting")
		}
		r.inject("kill", errInjected)
		r.OrderKill()
		r.wantHealth("failed ignore")
	})
}

func TestStartingAServiceThatAlreadyRunsEverywhereKeepsItReady(t *testing.T) {
	withRig(t, "everywhere check", func(r *rig) {
		time.Sleep(time.Second)
		r.wantHealth("ready")
		r.OrderStandby()
		r.wantHealth("ready")
		time.Sleep(time.Minute)
		r.wantHealth("ready")
	})
}
