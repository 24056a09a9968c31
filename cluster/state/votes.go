package state

import "github.com/hanode/hanode/cluster"

// This file decides which members vote. It only reads the state: the leader makes the changes through Raft, one at a time.

const (
	MinVoters = 3 // with fewer, the loss of one voter stops the cluster
	MaxVoters = 7
)

// VoteRoles are the members that have not been removed, by their vote.
type VoteRoles struct {
	Voters   cluster.MemberSet
	Others   cluster.MemberSet // without a vote
	Excluded cluster.MemberSet // of both: nodes with vote = false
}

// VoteRoles sorts the members by the given spec, which may be nil.
func (s *State) VoteRoles(spec *cluster.Spec) (r VoteRoles) {
	for i := range s.Members {
		m := &s.Members[i]
		switch {
		case m.Removed:
			continue
		case s.Group.IsVoter(m.No):
			r.Voters = r.Voters.With(m.No)
		default:
			r.Others = r.Others.With(m.No)
		}
		if spec != nil && m.Role == cluster.RoleNode && spec.ExcludesVote(m.Name) {
			r.Excluded = r.Excluded.With(m.No)
		}
	}
	return r
}

// VoteRolesInForce is VoteRoles for the spec in force. Below KnowsMachines nobody is excluded, because a leader of an older version
// would give back every vote that a newer one takes.
func (s *State) VoteRolesInForce() VoteRoles {
	if s.FeatureLevel < KnowsMachines {
		return s.VoteRoles(nil)
	}
	return s.VoteRoles(s.Compiled())
}

// Allowed are the members that may vote.
func (r VoteRoles) Allowed() cluster.MemberSet { return (r.Voters | r.Others) &^ r.Excluded }

// VoteChange is the next change of the voters. At most one of the two is set.
type VoteChange struct {
	Promote []cluster.MemberNo // one, or two together
	Demote  cluster.MemberNo
}

// Next returns the next change. Only admitted members get a vote, and a vote is moved only while the voters that stay are reachable.
func (r VoteRoles) Next(admitted, reachable cluster.MemberSet) VoteChange {
	n, enough := r.Voters.Len(), r.Allowed().Len() >= MinVoters
	candidates := byReach(r.Others&^r.Excluded&admitted, reachable)
	if !enough && n < MinVoters { // a quorum that survives a failure comes before vote = false
		candidates = append(candidates, byReach(r.Others&r.Excluded&admitted, reachable)...)
	}
	if unwanted := r.Voters & r.Excluded; unwanted != 0 && enough && r.Voters&^r.Excluded&^reachable == 0 {
		switch {
		case n > MinVoters:
			// An unreachable voter goes first, so that the reachable ones remain a majority.
			if down := unwanted &^ reachable; down != 0 {
				unwanted = down
			}
			return VoteChange{Demote: unwanted.List()[0]}
		case n == MinVoters && len(candidates) > 0 && reachable.Has(candidates[0]):
			return VoteChange{Promote: candidates[:1]} // the successor first, so that there are never only two voters
		}
	}
	// The number of voters stays odd, so a single vote is given only where one was taken away before.
	switch {
	case n%2 == 1 && len(candidates) >= 2 && n+2 <= MaxVoters:
		return VoteChange{Promote: candidates[:2]}
	case n%2 == 0 && len(candidates) >= 1:
		return VoteChange{Promote: candidates[:1]}
	}
	return VoteChange{}
}

// byReach lists the members of s, the reachable ones first.
func byReach(s, reachable cluster.MemberSet) []cluster.MemberNo {
	return append((s & reachable).List(), (s &^ reachable).List()...)
}
