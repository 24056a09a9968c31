package state

import (
	"errors"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// The node on which the backup is restored has the data, whatever its place in the list; the order of the list is that of the operator again afterwards.
func TestTheDataOfARestoredClusterBeginWhereItWasRestored(t *testing.T) {
	spec := cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a", "b"}, Volumes: []cluster.VolumeSpec{{Name: "data"}}}, {Name: "web", Nodes: []string{"a", "b"}}}}
	compiled, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	from := &Restored{From: "old", Spec: SpecVersion{N: 7, Source: []byte("text"), Compiled: compiled}, Services: []RestoredService{{Name: "db", Epoch: 3, Gen: 2}, {Name: "web", Epoch: 1}}, Was: []string{"old"}}
	first, changed, err := from.BeginOn("b")
	if err != nil || !changed {
		t.Fatal(changed, err)
	}
	s := &State{}
	index := uint64(0)
	do := func(c *Command) {
		t.Helper()
		index++
		if o, err := s.Apply(index, c); errors.Join(err, o.Err()) != nil {
			t.Fatal(err, o.Err())
		}
	}
	join := func(name string, id byte) {
		t.Helper()
		h := []byte{id}
		if len(s.Members) == 0 {
			h = nil // the first one needs no token
		} else {
			do(&Command{TokenCreate: &Token{Hash: h, Role: cluster.RoleNode, Until: 1}})
		}
		do(&Command{MemberAdd: &MemberAdd{TokenHash: h, Member: Member{ID: cluster.NodeID{id}, Name: name, Role: cluster.RoleNode}}})
	}
	do(&Command{Init: &Init{ClusterID: "new", Name: "shop", Level: FeatureLevel, Restored: first}})
	join("b", 2)
	do(&Command{SpecApply: &SpecApply{Base: from.Spec.N, Source: from.Spec.Source, Compiled: from.Spec.Compiled}})
	join("a", 1)
	if got := s.ServiceByName("db").Lock.InSync; got != cluster.SetOf(s.MemberByName("b").No) {
		t.Errorf("in sync: %v, want b alone: a brings an old copy, or none", got)
	}
	if now := s.Compiled().Service("db").Nodes; now[0] != "a" || s.Spec.N != 8 {
		t.Errorf("version %d names %v", s.Spec.N, now)
	}
	if same, changed, err := from.BeginOn("a"); changed || err != nil || same != from {
		t.Errorf("a is the first already: %v, %v", changed, err)
	}
}
