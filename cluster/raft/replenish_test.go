package raft

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestARunningMemberReplenishesItsReserves(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		dir := t.TempDir()
		if err := Bootstrap(dir, testCluster, "a-1"); err != nil {
			t.Fatal(err)
		}
		c := newCluster(t)
		c.dirs["a-1"] = dir
		a := c.start("a-1", func(cfg *Config) { cfg.Ballast = 64 << 10 })
		c.leader()
		for range 2 {
			if !a.store.ballast.release() { // as a write to a full disk does
				t.Fatal("the member has no ballast")
			}
			time.Sleep(reserveEvery + time.Second)
			if _, err := os.Stat(filepath.Join(dir, "ballast")); err != nil {
				t.Fatalf("the ballast was not recreated: %v", err)
			}
		}
	})
}
