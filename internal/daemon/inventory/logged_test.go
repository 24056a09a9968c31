package inventory

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// soleVoter returns the core of a, which leads a cluster with the nodes a and b and the service db.
func soleVoter(t *testing.T) (c *decide.Core, loseQuorum func()) {
	const now = cluster.Instant(time.Hour)
	spec, err := (&cluster.Spec{Profile: "normal", Services: []cluster.ServiceSpec{{Name: "db", Run: "active", Nodes: []string{"a", "b"},
		Volumes: []cluster.VolumeSpec{{Name: "v", Path: "/srv/db", Mode: "sync"}}}}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	c = decide.New(decide.Config{ID: cluster.NodeID{1}, Role: cluster.RoleNode, Inc: 1, Boot: cluster.BootID{1}}, now, new(state.State))
	var index uint64
	var pending []decide.Action
	apply := func(cmd *state.Command) {
		index++
		out, actions, err := c.Apply(now, 0, index, cmd)
		if pending = append(pending, actions...); err != nil || out.Err() != nil {
			t.Fatal(err, out.Err())
		}
	}
	apply(&state.Command{Init: &state.Init{ClusterID: "5e", Name: "paris", Level: state.FeatureLevel}})
	var voters []string
	for i, name := range []string{"a", "b"} {
		m := state.Member{ID: cluster.NodeID{byte(i + 1)}, Name: name, Role: cluster.RoleNode, Site: "paris", Addrs: []string{fmt.Sprintf("192.0.2.%d:7400", i+1)}}
		var token []byte
		if i > 0 {
			token = make([]byte, 32)
			apply(&state.Command{TokenCreate: &state.Token{Hash: token, Role: cluster.RoleNode, Until: 1000}})
		}
		apply(&state.Command{MemberAdd: &state.MemberAdd{Member: m, TokenHash: token}})
		voters = append(voters, cluster.ServerID(name, m.ID))
	}
	pending = append(pending, c.Voters(now, voters[:1])...)
	pending = append(pending, c.Step(now, 0, decide.Leadership{ServerID: voters[0], Mine: true})...)
	pending = append(pending, c.Step(now, 0, decide.Tick{})...)
	for i := 0; !c.Joined(); i++ {
		if p, ok := pending[i].(decide.Propose); ok {
			apply(p.Command)
		}
	}
	apply(&state.Command{SpecApply: &state.SpecApply{Compiled: spec}})
	return c, func() { c.Voters(now, voters) }
}

// A replica that counts as in sync permits the deletion of the others.
func TestAReplicaIsInSyncOnlyIfTheLogCanKnowThat(t *testing.T) {
	for name, c := range map[string]struct {
		change func(l *lock.Service, loseQuorum func())
		want   string
	}{
		"healthy":                     {func(*lock.Service, func()) {}, "a b"},
		"degraded":                    {func(l *lock.Service, _ func()) { l.InSync = cluster.SetOf(1) }, "a"},
		"a may have continued alone":  {func(l *lock.Service, _ func()) { l.Sticky = true }, "a"},
		"b may have continued alone":  {func(l *lock.Service, _ func()) { l.Sticky, l.Holder.Node = true, 2 }, "b"},
		"the other site has the data": {func(l *lock.Service, _ func()) { l.Ticket.Other, l.Ticket.Phase = "lyon", ticket.Away }, ""},
		"the log may be stale":        {func(_ *lock.Service, loseQuorum func()) { loseQuorum() }, ""},
	} {
		core, loseQuorum := soleVoter(t)
		l := &core.State().ServiceByName("db").Lock
		l.Epoch, l.Holder, l.InSync = 1, lock.Holder{Node: 1, Inc: 1}, cluster.SetOf(1, 2)
		c.change(l, loseQuorum)
		var inSync []string
		for _, r := range loggedReplicas(snapshot.Take(core, core.State(), 0, time.Time{}), "db").Replicas {
			if r.InSync {
				inSync = append(inSync, r.Node)
			}
		}
		if got := strings.Join(inSync, " "); got != c.want {
			t.Errorf("%s: in sync are %q, want %q", name, got, c.want)
		}
	}
}
