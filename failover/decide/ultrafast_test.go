package decide

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

// change applies a changed copy of the current spec.
func (k *bench) change(f func(*cluster.Spec)) {
	k.t.Helper()
	spec, err := cluster.DecodeSpec(k.c.State().Spec.Compiled)
	if err != nil {
		k.t.Fatal(err)
	}
	f(spec)
	compiled, err := spec.Encode()
	if err != nil {
		k.t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.State().Spec.N, Compiled: compiled}})
}

func TestAShortLeaseIsLengthenedWhenTheProfileBecomesSlower(t *testing.T) {
	k := newBench(t, a)
	k.change(func(s *cluster.Spec) { s.Profile = "auto" })
	k.apply(&state.Command{Pin: &state.Pin{Profile: cluster.Ultrafast}})
	k.apply(&state.Command{Grant: &state.Grant{Service: 1, Grant: lock.Grant{To: lock.Holder{Node: a, Inc: 1}, TTL: cluster.ShortestTTL}}})
	k.hear(w, &Ack{Inc: 1, Sent: k.now, VoterInc: 1, Leases: []Lease{{Service: 1, Epoch: 1, TTL: cluster.ShortestTTL}}})
	if p := find[Propose](k.step(Tick{})); p != nil {
		t.Fatalf("proposed without a change of the profile: %+v", p.Command)
	}
	k.apply(&state.Command{Pin: &state.Pin{Profile: "fastest"}})
	p := find[Propose](k.step(Tick{}))
	if p == nil || p.Command.Bump == nil || p.Command.Bump.TTL != 140*time.Millisecond {
		t.Fatalf("the lease stays short: %+v", p)
	}
	if find[Propose](k.step(Tick{})) != nil {
		t.Error("the Bump was proposed twice")
	}
	if acts := k.apply(p.Command); find[Extend](acts) != nil || find[Close](acts) != nil {
		t.Errorf("the Bump alone changed the deadline: %+v", acts)
	}
	r := sent[*Renew](k.step(Tick{}))
	if len(r) == 0 || r[0].Leases[0].Epoch != 2 {
		t.Fatalf("the new epoch is not renewed at once: %+v", r)
	}
	if e := find[Extend](k.hear(w, &Ack{Inc: 1, Sent: k.now, VoterInc: 1, Leases: r[0].Leases})); e == nil || e.Deadline != k.now+140*ms {
		t.Errorf("after the first acknowledgment: %+v", e)
	}
}

func TestOtherLeasesKeepTheirTTLUntilTheNextGrant(t *testing.T) {
	k := serve(t)
	k.change(func(s *cluster.Spec) { s.Profile = "wan" })
	if p := find[Propose](k.step(Tick{})); p != nil {
		t.Errorf("proposed %+v", p.Command)
	}
}

func TestFastDetectionDropsAHungStandbyWithinHalfASecond(t *testing.T) {
	k := dataBench(t)
	k.change(func(s *cluster.Spec) { s.Services[0].Detection = "fast" })
	k.step(waitingForB(10))
	if len(degrades(k.pass(cluster.FastDiskHung, b, w))) != 0 {
		t.Fatal("the standby was dropped before a hung disk of this node could be noticed")
	}
	if len(degrades(k.pass(80*time.Millisecond, b, w))) == 0 {
		t.Error("writes still wait for the standby")
	}
}
