package raft

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
)

func TestAMemberStartsVotesAndCommitsOnAFullDisk(t *testing.T) {
	dir, fill := nstest.SmallDisk(t)
	inFakeTime(t, func(t *testing.T) {
		if err := Bootstrap(dir, testCluster, "a-1"); err != nil {
			t.Fatal(err)
		}
		c := newCluster(t)
		c.dirs["a-1"] = dir
		for run := range 3 { // together, the runs write more than the disk holds
			a := c.start("a-1", func(cfg *Config) {
				cfg.Ballast, cfg.SnapshotEvery, cfg.SnapshotThreshold, cfg.TrailingLogs = 1<<20, 10*time.Millisecond, 8, 4
			})
			c.leader()
			for i := range 100 {
				fill()
				if _, _, err := a.Apply(short(t), make([]byte, 16<<10)); err != nil {
					t.Fatalf("run %d, entry %d: %v", run, i, err)
				}
				time.Sleep(10 * time.Millisecond)
			}
			a.stop()
			err := <-a.done
			if a.done <- nil; err != nil {
				t.Fatal(err)
			}
		}
	})
}
