package state

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// The test follows Next from every combination of vote, vote = false and reachability of up to six members.
func TestVotesSettleWithoutLosingTheQuorum(t *testing.T) {
	for size := 1; size <= 6; size++ {
		members := func(bits int) (s cluster.MemberSet) {
			for i := range size {
				if bits>>i&1 == 1 {
					s = s.With(cluster.MemberNo(i + 1))
				}
			}
			return s
		}
		all := members(1<<size - 1)
		for bits := range 1 << (3 * size) {
			start := VoteRoles{Voters: members(bits), Others: all &^ members(bits), Excluded: members(bits >> size)}
			up := members(bits >> (2 * size))
			if start.Voters == 0 || (start.Voters&up).Len() < start.Voters.Majority() {
				continue // there is no leader
			}
			r := start
			for step := 0; ; step++ {
				c, before := r.Next(all, up), r.Voters
				if c.Demote == 0 && (c.Promote == nil || cluster.SetOf(c.Promote...)&^up != 0) {
					break // the leader promotes only members that answer
				}
				r.Voters = (r.Voters | cluster.SetOf(c.Promote...)).Without(c.Demote)
				r.Others = all &^ r.Voters
				if n := r.Voters.Len(); step > 2*size || n > MaxVoters || n < min(before.Len(), MinVoters) || (r.Voters&up).Len() < r.Voters.Majority() {
					t.Fatalf("%+v, reachable %v: step %d leads to the voters %v", start, up.List(), step, r.Voters.List())
				}
			}
			if up == all && (r.Allowed().Len() >= MinVoters && r.Voters&r.Excluded != 0 || size >= MinVoters && r.Voters.Len() < MinVoters) {
				t.Fatalf("%+v ends with the voters %v", start, r.Voters.List())
			}
		}
	}
}

func TestVoteFalseWaitsForTheFeatureLevel(t *testing.T) {
	s := &State{FeatureLevel: KnowsGuests, Group: lock.Group{Sets: []lock.VoterSet{{Set: cluster.SetOf(1)}}},
		Members: []Member{{No: 1, Name: "a", Role: cluster.RoleNode}, {No: 2, Name: "b", Role: cluster.RoleNode}}}
	s.compiled = &cluster.Spec{Nodes: map[string]cluster.NodeSpec{"a": {Vote: false}}}
	if r := s.VoteRolesInForce(); r.Excluded != 0 {
		t.Errorf("at level %d: %+v", s.FeatureLevel, r)
	}
	s.FeatureLevel = KnowsMachines
	if r := s.VoteRolesInForce(); r.Excluded != cluster.SetOf(1) {
		t.Errorf("at level %d: %+v", s.FeatureLevel, r)
	}
}
