package decide

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// The daemon creates and changes its services only after Joined or SpecChanged. A node that was far
// behind gets its own Join, or a new spec, only inside a snapshot.
func TestASnapshotAnnouncesTheJoinAndTheSpec(t *testing.T) {
	k := newBench(t, a)
	node := New(Config{ID: id(b), Role: cluster.RoleNode, Inc: 1}, k.now, new(state.State))
	restore := func() []Action {
		st, err := state.Restore(k.c.st.Snapshot())
		if err != nil {
			t.Fatal(err)
		}
		return node.Restore(k.now, st)
	}
	if find[Joined](restore()) == nil {
		t.Error("a node that is admitted by a snapshot does not create its services")
	}
	if acts := restore(); find[SpecChanged](acts) == nil || find[Joined](acts) != nil {
		t.Errorf("after a later snapshot the node must compare its services with the spec, and gets %+v", acts)
	}
}
