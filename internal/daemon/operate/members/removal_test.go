package members

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

func TestARemovalWarnsOnlyIfTooFewVotersRemain(t *testing.T) {
	var none cluster.MemberSet
	three := none.With(1).With(2).With(3)
	for name, c := range map[string]struct {
		roles state.VoteRoles
		want  int
	}{
		"one of three voters":          {state.VoteRoles{Voters: three}, 1},
		"another member gets the vote": {state.VoteRoles{Voters: three, Others: none.With(4)}, 0},
		"one of five voters":           {state.VoteRoles{Voters: three.With(4).With(5)}, 0},
		"a member without a vote":      {state.VoteRoles{Voters: none.With(1), Others: none.With(3)}, 0},
	} {
		if got := tooFewVoters(c.roles, 3, func(cluster.MemberNo) string { return "x" }); len(got) != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}
