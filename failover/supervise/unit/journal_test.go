package unit

import (
	"context"
	"slices"
	"testing"

	"github.com/hanode/hanode/failover/supervise/launch"
)

func TestTheLastOutputComesFromTheJournalOfOneInvocation(t *testing.T) {
	defer launch.Simulate(func(_ context.Context, p launch.Program) (launch.Result, error) {
		if slices.Contains(p.Argv, "_SYSTEMD_INVOCATION_ID=0a") {
			return launch.Result{Output: []byte("disk full\n")}, nil
		}
		return launch.Result{Output: []byte("No journal files"), Code: 1}, nil
	})()
	for id, want := range map[string]string{"0a": "disk full", "0b": "", "": ""} {
		if got := LastWords(id); got != want {
			t.Errorf("invocation %q: got %q", id, got)
		}
	}
}
