package main

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestAMemberWithoutAVoteHoldsUpAnUpgradeOnlyWhereItsVoteIsNeeded(t *testing.T) {
	st := &api.Status{Members: api.List[api.Member]{
		{Name: "a", State: api.MemberUp, Vote: true},
		{Name: "b", State: api.MemberUp, Vote: true},
		{Name: "w", State: api.MemberJoining},
	}}
	st.Cluster.Quorum = true
	if got := unready(st).Text; got != "w is joining" {
		t.Errorf("two voters: %q", got)
	}
	st.Members = append(st.Members, api.Member{Name: "c", State: api.MemberUp, Vote: true})
	if got := unready(st).Text; got != "" {
		t.Errorf("three voters: %q", got)
	}
}
