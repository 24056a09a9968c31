package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestADryRunCreatesNoCredential(t *testing.T) {
	w := newWorld(t)
	file := filepath.Join(w.dir, "alice.credential")
	for _, flag := range []string{"--plan", "--dry-run"} {
		w.want(0, "any earlier credential of alice stops working", "", "operator", "create", "alice", "-o", file, flag)
		if _, err := os.Stat(file); err == nil || len(w.Orders) > 0 {
			t.Fatalf("%s created a credential (operations: %q)", flag, w.Orders)
		}
	}
}
