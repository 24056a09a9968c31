package members

import (
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestTransferringTheLeadership(t *testing.T) {
	transfer := func(to string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			daemontest.Answer(r.Node("b"), api.OpTransferLeader, &api.Outcome{Text: "b did it"}, nil)
			got := r.done(r.h.TransferLeader(r.ctx, api.LeaderRequest{Order: r.order, To: to}, nil))
			synctest.Wait()
			return show(got, "open:", r.Node("b").OpenConnections())
		})
	}
	when := transfer("b")
	when("from this node", func(r *rig) { r.statuses[0].Cluster.Leader = "b" },
		"b is now the leader", "TransferTo(b", "made the leader by alice")
	when("not elected", nil, "error(timeout) waiting for b", nothingLogged)
	when("Raft fails", failing("TransferTo"), "error(failed) injected", nothingLogged)
	when("plan", dryRun, "leader, a to b", noEffect)
	when("stale plan", stalePlan, "error(moved)", noEffect)
	when("no vote", func(r *rig) { r.SetVoters("a", "w") }, "error(not-found) b is not a voting member", noEffect)
	when("no leader", noQuorum, "error(no-quorum)", noEffect)
	when("from the witness to b", func(r *rig) { r.SetLeader("w") }, "b did it", noEffect)
	when = transfer("a")
	when("already", nil, "a is already the leader", noEffect)
	when("from b", func(r *rig) { r.SetLeader("b") }, "b did it", noEffect, "open: 0")
	when("b denies access", func(r *rig) { r.SetLeader("b"); r.Node("b").Denial = errInjected }, "error(denied)", "open: 0")
	when("forwarded before", func(r *rig) { r.SetLeader("b"); r.order.Via = "b" }, "error(failed) the leader has just changed")
	when("from the witness", func(r *rig) { r.SetLeader("w"); r.statuses[0].Cluster.Leader = "a" },
		"a is now the leader", "calls:[Kick()]")
	when("first election is lost", func(r *rig) {
		r.SetLeader("w")
		r.statuses = make([]api.Status, 5)
		for i, leader := range []string{"w", "", "w", "w", "a"} {
			r.statuses[i].Cluster.Leader = leader
		}
	}, "a is now the leader", "calls:[Kick() Kick()]")
	when("election fails", func(r *rig) { r.SetLeader("w"); r.fail = "Kick" }, "error(failed) injected", nothingLogged)
}
