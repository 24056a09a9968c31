package upkeep

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func TestAKeyIsRotatedInThreeSteps(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		got := result(r.h.KeyRotate(r.ctx, api.KeyRequest{Order: r.order}, func(s api.Step) { r.call("Wait", s.N) }))
		var steps []string
		for _, c := range r.Commands() {
			steps = append(steps, c.KeyChange.Step)
		}
		keys := r.State().GossipKeys
		return show(got, r.calls, "steps:", steps, "keys:", len(keys), "changed:", !bytes.Equal(keys[0].Key, make([]byte, 32)))
	})
	halfDone := func(r *rig) {
		r.Apply(&state.Command{KeyChange: &state.KeyChange{Step: state.KeyAdd, Key: bytes.Repeat([]byte{1}, 32)}})
	}
	when("normal", nil, "Decision:D-1", "TookMs:"+(2*membership.KeysFollow).String(),
		"[Wait(1) Wait(2)] steps: [add use drop] keys: 1 changed: true")
	when("plan", dryRun, "accept the new key (fixed wait)", "!old key (fixed wait)", "steps: []")
	when("stale plan", func(r *rig) { r.order.Base = 1 }, "error(moved)", "steps: []")
	when("after an incomplete rotation", halfDone, "steps: [drop add use drop] keys: 1 changed: true")
	when("cleanup fails", func(r *rig) { halfDone(r); r.RefuseCommit(1, "no") }, "error(refused)", "steps: []")
	when("second step fails", func(r *rig) { r.RefuseCommit(2, "no") }, "error(refused)", "steps: [add] keys: 2 changed: false")
	when("canceled", func(r *rig) {
		ctx, cancel := context.WithCancel(r.ctx)
		r.ctx = ctx
		time.AfterFunc(time.Millisecond, cancel)
	}, "error(timeout) the key rotation is incomplete", "steps: [add]")
}
