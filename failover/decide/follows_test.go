package decide

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

func TestAFailureDoesNotPassAsTheSequelOfAPlannedMove(t *testing.T) {
	for name, c := range map[string]struct {
		movedBy            string
		unhealthy, follows bool
	}{
		"an operator moved the address":  {movedBy: "root", follows: true},
		"the service itself has failed":  {movedBy: "root", unhealthy: true},
		"the address followed a failure": {movedBy: "policy"},
	} {
		k := newBench(t, w)
		spec, err := (&cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{
			{Name: "web", Nodes: []string{"a", "b"}, Run: "active", Requires: []string{"ip"}},
			{Name: "ip", Nodes: []string{"a", "b"}, Run: "active"}}}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		st := k.c.State()
		k.apply(&state.Command{SpecApply: &state.SpecApply{Base: st.Spec.N, Compiled: spec}})
		k.grant(0, a)
		k.apply(&state.Command{Decision: &state.Decision{Kind: "switchover", Service: "ip", From: "a", To: "b", OrderedBy: c.movedBy},
			Grant: &state.Grant{Service: st.ServiceByName("ip").No, Grant: lock.Grant{To: lock.Holder{Node: b, Inc: 1}, TTL: st.Timing().TTL}}})
		released := &plan.Service{Spec: st.Compiled().Service("web"), By: "policy", Kind: "failover", Reports: map[cluster.MemberNo]plan.Report{a: {Unhealthy: c.unhealthy}}}
		if got := k.c.followedMove(st.ServiceByName("web"), released); (got != nil) != c.follows {
			t.Errorf("%s: web follows %+v", name, got)
		}
	}
}
