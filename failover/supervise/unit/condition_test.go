package unit

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestOnlyAServiceUnitCanBeAProcess(t *testing.T) {
	newPeer(t)
	must(t, Exists(claim.Unit))
	if got := Obstacles(claim.Unit); len(got) != 0 {
		t.Errorf("a plain service has the obstacles %v", got)
	}
	if got := fmt.Sprint(Obstacles("db.socket")); !strings.Contains(got, "not a service unit") {
		t.Errorf("a socket has the obstacles %v", got)
	}
}

func TestAUnitOutsideItsSliceMayNotStart(t *testing.T) {
	permit := t.TempDir() + "/permit"
	must(t, os.WriteFile(permit, nil, 0o600))
	for why, args := range map[string][]string{"internal command": {permit}, "cannot fence this unit": {permit, "db", claim.Slice}} {
		if err := MayStart(args); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%q: got %v, want %q", args, err, why)
		}
	}
}
