package upkeep

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
)

func TestUpgradeFinishAnnouncesVoteFalse(t *testing.T) {
	for _, c := range []struct {
		node     string // has vote = false; a, b and c vote
		members  int
		from, to uint64
		want     string
	}{
		{"a", 4, 4, 5, "a loses its vote"},
		{"d", 4, 4, 5, "d will not be given a vote"},
		{"a", 3, 4, 5, "ignored until three other members can vote"},
		{"a", 4, 3, 4, ""},
		{"a", 4, 5, 6, ""},
	} {
		st := &state.State{FeatureLevel: c.from, Group: lock.Group{Sets: make([]lock.VoterSet, 1)}}
		for i := range c.members {
			no := cluster.MemberNo(i + 1)
			st.Members = append(st.Members, state.Member{No: no, Name: string(rune('a' + i)), Role: cluster.RoleNode})
			if i < 3 {
				st.Group.Sets[0].Set = st.Group.Sets[0].Set.With(no)
			}
		}
		inForce, _ := spec.Parse("spec", []byte(`node "`+c.node+`" { vote = false }`))
		st.Spec.N = 1
		st.Spec.Compiled, _ = inForce.Encode()
		st, err := state.Restore(st.Snapshot())
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(votesAtLevel(st, c.to), "\n"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
