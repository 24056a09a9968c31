package member

import (
	"context"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
)

// voteView is what the leader knows when it decides about votes.
type voteView struct {
	state.VoteRoles
	admitted  cluster.MemberSet // a member that the log has not admitted yet extends no lease, so it gets no vote
	reachable cluster.MemberSet
	serverIDs map[cluster.MemberNo]string
}

// voteViewOf must be called on the loop.
func voteViewOf(c *decide.Core) voteView {
	st := c.State()
	v := voteView{VoteRoles: st.VoteRolesInForce(), serverIDs: map[cluster.MemberNo]string{}}
	for i := range st.Members {
		m := &st.Members[i]
		if m.Removed {
			continue
		}
		v.serverIDs[m.No] = m.ServerID()
		if !m.NoVote && st.Group.Admission(m.No).Inc != 0 {
			v.admitted = v.admitted.With(m.No)
		}
		if m.No == c.Self() || c.Alive(m.No) {
			v.reachable = v.reachable.With(m.No)
		}
	}
	return v
}

// changeVotes makes the next change of the voters, if one is due.
func (m *Member) changeVotes(ctx context.Context, v voteView) (err error) {
	switch c := v.Next(v.admitted, v.reachable); {
	case len(c.Promote) == 2:
		_, err = m.group.PromoteTogether(ctx, v.serverIDs[c.Promote[0]], v.serverIDs[c.Promote[1]], m.proposer.Ask)
	case len(c.Promote) == 1:
		id := v.serverIDs[c.Promote[0]]
		if _, err = m.proposer.Ask(ctx, id); err == nil {
			_, err = m.group.Promote(ctx, id, m.group.ConfigIndex())
		}
	case c.Demote == 0:
	case v.serverIDs[c.Demote] != m.serverID:
		_, err = m.group.Demote(ctx, v.serverIDs[c.Demote], m.group.ConfigIndex())
	default: // the next leader takes this member's vote away
		heirs := append((v.Voters &^ v.Excluded).List(), v.Voters.Without(c.Demote).List()...)
		err = m.group.TransferTo(ctx, v.serverIDs[heirs[0]])
	}
	return err
}
