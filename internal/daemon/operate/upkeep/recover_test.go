package upkeep

import (
	"strconv"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
)

// justIsolated is a member that has started a second ago, and has reached nobody.
type justIsolated struct{ *daemontest.Cluster }

func (c justIsolated) Snapshot() *snapshot.Snapshot {
	core := decide.New(decide.Config{ID: cluster.NodeID{1}, Inc: 1}, c.Now(), c.State())
	return snapshot.Take(core, core.State(), c.Now().Add(time.Second), time.Now())
}

func TestRecoverForksOnlyAClusterWhoseOtherMembersAreOff(t *testing.T) {
	keep := func(node string, off ...string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, func(t *testing.T) *rig {
			r := newRig(t)
			noQuorum(r)
			time.Sleep(time.Hour)
			return r
		}, func(r *rig) string {
			return r.done(r.h.Recover(r.ctx, api.RecoverRequest{Order: r.order, Keep: node, VerifiedOff: off}, nil))
		})
	}
	restarted := func(r *rig) { r.Edit(func(st *state.State) { st.Group.Admitted[1].Inc = 0 }) }
	keep("b", "a", "w")("another node", nil, "error(refused)", "run it on b", noEffect)
	keep("a", "b")("unconfirmed", nil, "error(refused)", "are powered off: w", noEffect)
	keep("a", "b", "w", "z")("unknown member", nil, "error(usage) z is not one of the other members (b, w)", noEffect)

	when := keep("a", "b", "w")
	when("confirmed", nil, "cluster f00d. Note: recover breaks the link with lyon", "!at lyon. Note:", "!At risk",
		"calls:[Recover([b w] alice) End(true)]",
		"hanode join --token TOKEN --name b", "hanode-witness join --token TOKEN --name w")
	when("plan", dryRun, "AgeMs:1h0m0s", "db (last active on a, in sync here at that time)", noEffect)
	when("plan with a service away", func(r *rig) { dryRun(r); r.MoveAway("db") }, "db (owned by site lyon)")
	when("newer remote replica", func(r *rig) {
		for i, node := range []string{"a", "x"} {
			r.replicas = append(r.replicas, loss.Replica{Node: node, Reachable: true, HasData: true, Consistent: true, Origin: "db",
				History: replication.History{{Epoch: 1, First: 1}}, Position: cluster.Position{Epoch: 1, Seq: uint64(5 + 4*i)}})
		}
	}, "At risk:", "4 operations")
	when("restarted", func(r *rig) { restarted(r); dryRun(r) }, "on x at lyon may be newer", "Verdict:unknown")
	when("restarted with a link to b", func(r *rig) { restarted(r); r.links = []link.LinkState{{Peer: cluster.NodeID{2}, Up: true}} },
		"error(refused)", "b is still reachable", noEffect)
	when("quorum", func(r *rig) { r.Up("w") }, "error(refused)", "has a quorum (2 of 3", noEffect)
	when("too early", func(r *rig) { r.h.Cluster = justIsolated{r.Cluster} }, "error(refused)", "wait 59 s", noEffect)
	when("removed", func(r *rig) { r.EditMember("a", func(m *state.Member) { m.Removed = true }) },
		"error(refused)", "does not list it", noEffect)
	when("unreadable log", failing, "error(failed) cannot read the Raft log", noEffect)
	when("daemon stopped", stopped, "error(failed) injected", noEffect)
	when("disk full", func(r *rig) {
		r.h.RequestRecovery = func([]string, string, string) (string, error) { return "", errInjected }
	}, "error(failed) cannot write the recovery request", noEffect)
}

func TestTheOfferOfRecoverDoesNotNeedTheDisk(t *testing.T) {
	when := daemontest.Cases(t, func(t *testing.T) *rig {
		r := newRig(t)
		noQuorum(r)
		time.Sleep(time.Hour)
		r.h.Member = nil
		return r
	}, func(r *rig) string { return strconv.FormatBool(r.h.MayRecover()) })
	when("alone", nil, "true")
	when("quorum", func(r *rig) { r.Up("w") }, "false")
	when("too early", func(r *rig) { r.h.Cluster = justIsolated{r.Cluster} }, "false")
	when("restarted with a link to b", func(r *rig) {
		r.Edit(func(st *state.State) { st.Group.Admitted[1].Inc = 0 })
		r.links = []link.LinkState{{Peer: cluster.NodeID{2}, Up: true}}
	}, "false")
}
