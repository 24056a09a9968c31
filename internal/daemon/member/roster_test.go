package member

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func TestAMemberWithoutAVoteWaitsOnlyWhileOneMayCome(t *testing.T) {
	// A letter is a member: v votes, n does not, r was removed and still has its vote.
	for members, want := range map[string]bool{
		"vn": false, "vnn": false, "vvvn": true, "vvvnn": false, "vvrn": false, "vvvvvn": true, "vvvvvvvnn": true,
	} {
		st := &state.State{Group: lock.Group{Sets: make([]lock.VoterSet, 1)}}
		for i, kind := range members {
			no := cluster.MemberNo(i + 1)
			st.Members = append(st.Members, state.Member{No: no, Removed: kind == 'r'})
			if kind != 'n' {
				st.Group.Sets[0].Set = st.Group.Sets[0].Set.With(no)
			}
		}
		if got := membership.HasItsVoters(st); got != want {
			t.Errorf("%s: %v, want %v", members, got, want)
		}
	}
}
