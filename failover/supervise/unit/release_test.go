package unit

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestANodeThatLeavesReleasesItsUnitsOnceTheyHaveStopped(t *testing.T) {
	p, u := ready(t)
	files := func() int {
		all, _ := os.ReadDir(runtimeUnits)
		return len(all)
	}
	before := files()
	must(t, u.Allow(""))
	must(t, u.Start())
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := Release(ctx, nodeSlice); err == nil || files() != before {
		t.Fatalf("a running unit was released: %v", err)
	}
	p.do(p.kill)
	other := filepath.Join(runtimeUnits, `hanode-a\x2db.slice`)
	must(t, os.WriteFile(other, nil, 0o644))
	must(t, Release(t.Context(), nodeSlice))
	if files() != 2 {
		t.Errorf("%d files remain, want hanode.slice and the slice of the node a-b", files())
	}
	must(t, Release(t.Context(), filepath.Base(other)))
	if files() != 0 {
		t.Errorf("%d files remain after the last node", files())
	}
}
