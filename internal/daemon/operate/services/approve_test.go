package services

import "testing"

func TestOnlyANamedUserMayApprove(t *testing.T) {
	approvers := []string{"alice", "ann@example.org", "web"}
	for who, want := range map[string]bool{"alice": true, "root (alice)": true, "alice (web)": true, "ann@example.org (web)": true, "web": true,
		"root": false, "bob (web)": false, "alice@example.org (web)": false} {
		if got := mayApprove(approvers, who); got != want {
			t.Errorf("%s: %v", who, got)
		}
	}
}
