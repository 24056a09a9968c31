package members

import (
	"testing"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// unfenced loses b while it runs a service that requires fencing.
func unfenced(r *rig) {
	r.ApplySpec(daemontest.FencedDB)
	r.Grant("db", "b")
	r.Down("b")
}

func newFencedRig(t *testing.T) *rig {
	r := newRig(t)
	unfenced(r)
	return r
}

func TestFenceStatusShowsTheRecordedTests(t *testing.T) {
	when := daemontest.Cases(t, newFencedRig, func(r *rig) string {
		return r.done(r.h.FenceTest(r.ctx, api.FenceRequest{Order: r.order, Node: "b"}, nil)) + " status:" + result(r.h.FenceStatus(r.ctx))
	})
	when("passes", nil, "1 fence test passed", "calls:[Probe(b)]", "From:b State:untested}]} {Node:b Unclean:[db]",
		"From:a State:passed", "!Node:w")
	when("fails", func(r *rig) { r.probe = func(k *preflight.FenceCheck) { k.Failure = "bad login" } },
		"error(failed) 1 of 1 fence tests did not pass: pdu failed on a: bad login", "From:a State:failed")
	when("not run", func(r *rig) { r.probe = func(k *preflight.FenceCheck) { k.NotAsked = errInjected } },
		"error(failed)", "pdu was not tested on a", nothingLogged)
	when("not recorded", logRefuses, "error(refused)")
	when("plan", dryRun, "query the power status", noEffect)
	when("stale plan", stalePlan, "error(moved)", noEffect)
	when("being fenced", func(r *rig) {
		r.Edit(func(st *state.State) {
			st.Group.Attempts = []lock.Attempt{{Target: lock.Holder{Node: 2}, By: lock.Holder{Node: 1}}}
		})
	}, "FencingBy:a")
	when("daemon stopped", stopped, "status:error(failed)")
	daemontest.Cases(t, newRig, func(r *rig) string {
		return r.done(r.h.FenceTest(r.ctx, api.FenceRequest{}, nil))
	})("no device", nil, "error(not-found)", noEffect)
}

func TestConfirmingThatANodeIsOff(t *testing.T) {
	when := daemontest.Cases(t, newFencedRig, func(r *rig) string {
		return r.done(r.h.FenceConfirm(r.ctx, api.FenceRequest{Order: r.order, Node: "b"}, nil))
	})
	when("lost", nil, "Other nodes can now take db", "Target:{Node:2 Inc:1}")
	when("plan", dryRun, "two nodes can write to the same disk", noEffect)
	when("unknown", withoutB, "error(not-found)", noEffect)
	when("reachable", func(r *rig) { r.Up("b") }, "error(refused)", "b is reachable", noEffect)
	when("nothing waits", func(r *rig) { r.Grant("db", "a") }, "error(refused)", "no service is waiting", noEffect)
	when("no quorum", noQuorum, "error(no-quorum)", noEffect)
}
