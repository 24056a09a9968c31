package status

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/replication/loss"
)

// loseOnlyInSyncReplica leaves a with an older, consistent replica.
func (r *rig) loseOnlyInSyncReplica() {
	r.loseActive()
	r.SetInSync("db", "b")
	r.replicas = []loss.Replica{{Node: "a", Reachable: true, HasData: true, Consistent: true}, {Node: "b"}}
}

func TestTheRemedyForAServiceThatIsDown(t *testing.T) {
	when := daemontest.Cases(t, func(t *testing.T) *rig {
		r := newRig(t)
		r.loseActive()
		return r
	}, func(r *rig) string { return show(r.status().Services[0].Remedy) })
	when("automatic failover", nil, "nil")
	when("held", func(r *rig) { r.desire("hold") }, "[hanode service clear db]", "No acknowledged write is lost", "!CanLoseData")
	when("paused", func(r *rig) { r.desire("pause") }, "[hanode resume db]")
	when("manual", func(r *rig) { r.spec(volume, `failover = "manual"`) }, "[hanode failover db]")
	when("approval", func(r *rig) { r.spec(volume, `approvers = ["operator"]`) }, "[hanode approve db]")
	when("drained", func(r *rig) { r.drain("a") }, "[hanode member undrain a]")
	when("drained after a recovery", func(r *rig) {
		r.drain("a")
		r.Edit(func(st *state.State) { st.ForkCount = 1 })
		r.edit(func(s *state.Service) {
			s.Lock.Holder.Node, s.Lock.Holder.Inc, s.Lock.Forced, s.LastMove = 0, 0, s.Lock.Epoch, 0
		})
	}, "[hanode member undrain a]", "recovered or restored", "CanLoseData:true")
	when("avoided", func(r *rig) { r.edit(func(s *state.Service) { s.Avoids = []state.Avoid{{Node: "a"}} }) },
		"[hanode service avoid db --clear]")
	when("fencing failed", func(r *rig) {
		r.ApplySpec(daemontest.FencedDB)
		r.EditMember("b", func(m *state.Member) { m.Fencing.Failures = 1 })
	}, "[hanode fence confirm b]")
	when("standby unhealthy", func(r *rig) { r.unhealthy("a") }, "nil")
	when("standby behind", (*rig).loseOnlyInSyncReplica, "[hanode force db --to a --accept-loss --i-have-verified-off=b]",
		"Acknowledged writes may be lost", "CanLoseData:true", "!Site:")
	when("replicas answer too slowly", func(r *rig) { r.loseOnlyInSyncReplica(); r.slow = 2 * remedyWait }, "nil")
	when("pinned without data", func(r *rig) { r.spec(); r.edit(func(s *state.Service) { s.Lock.Sticky = true }) },
		"Start db on a.", "!CanLoseData")
	when("no quorum", func(r *rig) { r.loseOnlyInSyncReplica(); r.Down("w") },
		"[hanode recover --keep a --i-have-verified-off=b,w]")
}

func TestEveryOneOfManyServicesGetsALastResort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, text := newRig(t), ""
		for i := range remediesAtOnce + 1 {
			text += daemontest.Service(fmt.Sprint("s", i))
		}
		r.ApplySpec(text)
		r.Down("b", "w")
		r.slow = time.Millisecond
		for _, s := range r.status().Services {
			expect(t, show(s.Remedy), "hanode recover")
		}
	})
}

func TestRecoverKeepsTheNodeThatHasTheData(t *testing.T) {
	nodes, st, outages := []string{"a", "b"}, new(api.Status), map[string]*outage{}
	for i, name := range []string{"web", "db", "mail"} {
		outages[name] = &outage{nodes: nodes, members: nodes, hasData: name != "web"}
		st.Services = append(st.Services, api.Service{Name: name, Remedy: outages[name].recoverOn(nodes[i%2])})
	}
	agreeOnRecover(st, outages)
	expect(t, show(st.Service("web").Remedy), "--keep b")
	expect(t, show(st.Service("db").Remedy), "--keep b", "replica of mail is on a, which this command gives up")
}
