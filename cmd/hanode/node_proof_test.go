package main

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestNodeAddWaitsOnlyForAVoteThatIsDue(t *testing.T) {
	for state, want := range map[string]string{api.MemberJoining: "it has no vote yet", api.MemberUp: ""} {
		st := &api.Status{Members: []api.Member{{Name: "a", Vote: true}, {Name: "b", Vote: true}, {Name: "w", Vote: true}, {Name: "c", Version: "1", State: state}}}
		st.Cluster.Votes.Total = 3
		if got := (&newcomer{nodeAddOptions: nodeAddOptions{name: "c"}}).lacks(st); got != want {
			t.Errorf("a fourth member that is %s: got %q, want %q", state, got, want)
		}
	}
}
