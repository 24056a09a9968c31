package stream

import (
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/tree"
)

// refusingTree applies a record only if check allows it.
type refusingTree struct {
	Tree
	check func(op *replication.Op, seq uint64) error
}

func (t refusingTree) ApplyRecord(op *replication.Op, seq uint64) (tree.Applied, error) {
	if err := t.check(op, seq); err != nil {
		return tree.Applied{}, err
	}
	return t.Tree.ApplyRecord(op, seq)
}

func TestAStandbyRepeatsOnlyDurableRecords(t *testing.T) {
	g := newGroup(t, 2, insync.SyncOnFsync)
	var attempts atomic.Int32
	standby := g.nodes[1]
	standby.stop()
	standby.tweak = func(c *Config) {
		j := c.Journal
		c.Checkpoint = time.Hour
		c.Volumes[0].Tree = refusingTree{c.Volumes[0].Tree, func(op *replication.Op, seq uint64) error {
			switch {
			case string(op.Data) != "fails once":
			case attempts.Add(1) == 1:
				return syscall.EIO
			case j.Durable() < seq:
				t.Errorf("record %d is repeated with the journal durable through %d", seq, j.Durable())
			}
			return nil
		}}
	}
	standby.start()
	g.lead(1)
	eventually(t, "the standby follows", func() bool {
		st := standby.s.Status()
		return g.nodes[0].write(1, 1, 0, "x") == nil && st.Source != 0 && !st.Inconsistent && st.Applied > 1
	})
	if err := g.nodes[0].write(1, 1, 0, "fails once"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the standby tries again", func() bool { return attempts.Load() > 1 })
}

// A small write arrives during every sync, so the replica has never applied all that it has accepted.
func TestAReplicaThatKeepsSyncingStillAcknowledges(t *testing.T) {
	g := newGroup(t, 2, insync.Async)
	active, standby := g.nodes[0], g.nodes[1]
	const writes = 20
	var rounds, lag atomic.Int64
	standby.stop()
	standby.tweak = func(c *Config) {
		j := c.Journal
		c.Checkpoint = time.Hour
		c.Volumes[0].Tree = watchedTree{c.Volumes[0].Tree, func(op *replication.Op) {
			if string(op.Data) != "next" || rounds.Add(1) > writes {
				return
			}
			lag.Store(max(lag.Load(), int64(active.s.Status().Replicas[0].Lag)))
			last := j.Last().Seq
			if err := active.write(1, 1, 0, "next"); err != nil {
				t.Error(err)
			}
			for i := 0; j.Last().Seq == last && i < 10_000; i++ {
				time.Sleep(time.Millisecond)
			}
		}}
	}
	standby.start()
	g.lead(1)
	eventually(t, "the standby follows", func() bool {
		st := standby.s.Status()
		return st.Source != 0 && !st.Inconsistent && st.Applied > 0
	})
	began := time.Now()
	if err := active.write(1, 1, 0, "next"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "all writes are applied", func() bool { return rounds.Load() > writes })
	if lag.Load() >= writes/2 {
		t.Errorf("the active node saw a lag of %d operations", lag.Load())
	}
	if took := time.Since(began); took < writes*applierSyncGap/2 {
		t.Errorf("the replica synced %d times in %v", writes, took)
	}
}
