package stream

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

const slowly = time.Millisecond

func (n *node) slowDown(d time.Duration) {
	n.tree.mu.Lock()
	n.tree.slow = d
	n.tree.mu.Unlock()
}

// unapplied is what a promotion would have to wait for.
func (n *node) unapplied() uint64 {
	st := n.s.Status()
	return st.Position.Seq - st.Applied
}

// most is some three times what may be left to a standby that needs 1 ms for an operation.
const most = 750

func (g *group) writeMany(ops int) {
	g.t.Helper()
	const writers = 16
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range ops / writers {
				if err := g.nodes[0].write(1, replication.FileID(10+w), int64(i), "x"); err != nil {
					g.t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestAPromotionDoesNotWaitLongForWhatASlowStandbyHasNotApplied(t *testing.T) {
	t.Parallel()
	for _, mode := range []insync.Mode{insync.Sync, insync.SyncOnFsync} {
		g := newGroup(t, 2, mode)
		g.lead(1)
		g.awaitInSync(1, 2)
		g.nodes[1].slowDown(slowly)
		g.writeMany(160)
		eventually(t, "its pace is known", func() bool { return g.nodes[1].s.Status().Applied == g.nodes[0].s.Status().Position.Seq })
		g.writeMany(1600)
		if err := g.nodes[0].s.Log(1).Sync(); err != nil {
			t.Fatal(err)
		}
		if n := g.nodes[1].unapplied(); n > most {
			t.Errorf("%v: a promotion would have to apply %d operations, %v", mode, n, time.Duration(n)*slowly)
		}
		if st := g.nodes[1].s.Status(); st.HeldBack == 0 {
			t.Errorf("%v: nothing was held back: %+v", mode, st)
		}
		g.lead(2)
		g.sameTrees(1, 2)
	}
}

func TestACopyIsNotInSyncBeforeItsFilesAreNear(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 2)
	g.lead(1)
	g.awaitInSync(1, 2)
	g.nodes[1].stop()
	g.degrade(2)
	g.writeMany(1600)
	g.nodes[1].slowDown(slowly)
	g.nodes[1].start()
	g.awaitInSync(1, 2)
	if n := g.nodes[1].unapplied(); n > most {
		t.Errorf("it is in sync, and a promotion would have to apply %d operations, %v", n, time.Duration(n)*slowly)
	}
}

// A promotion comes while the standby accepts nothing.
func TestWhatIsHeldBackDoesNotHoldAPromotionUp(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 2)
	g.lead(1)
	g.awaitInSync(1, 2)
	g.nodes[1].slowDown(2 * time.Second)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for g.nodes[0].write(1, 10, 0, "x") == nil {
			}
		})
	}
	eventually(t, "the standby's applier hangs, and it accepts nothing", func() bool { return g.nodes[0].s.Status().Replicas[0].Stalled > 100*time.Millisecond })
	g.nodes[1].slowDown(0)
	g.lead(2)
	wg.Wait()
}

// The standby's server has the mode of the next grant already, and the active still waits for each operation.
func TestAStandbyAnswersInTheModeOfItsSource(t *testing.T) {
	g := newGroup(t, 2, insync.Sync)
	g.lead(1)
	g.awaitInSync(1, 2)
	n := g.nodes[1]
	n.stop()
	n.modes = []insync.Mode{insync.SyncOnFsync}
	n.tweak = func(c *Config) { c.Behind = time.Hour }
	n.start()
	eventually(t, "it follows", func() bool { return n.s.Status().Source == 1 && g.nodes[0].write(1, 10, 0, "x") == nil })
	g.sameTrees(1, 2)
	n.tree.mu.Lock() // the standby applies nothing
	defer n.tree.mu.Unlock()
	began := time.Now()
	for range 8 { // each would wait for a beat, if not for the applier
		if err := g.nodes[0].write(1, 10, 0, "y"); err != nil {
			t.Fatal(err)
		}
	}
	tier.AtMost(t, "writing 8 times", time.Since(began), 4*time.Second)
}

// Where nobody waits for it, a slow standby is held to what its journal takes. One that journalled on found it full, and ended as if its disk had failed.
func TestASlowStandbyThatNobodyWaitsForDoesNotFillItsJournal(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 2, insync.Async)
	g.lead(1)
	n := g.nodes[1]
	eventually(t, "it follows, and its resync is over", func() bool { // during one it takes everything
		st := n.s.Status()
		return st.Source == 1 && !st.Inconsistent && g.nodes[0].write(1, 9, 0, "x") == nil && st.Applied > 0
	})
	n.slowDown(150 * time.Millisecond)
	big := strings.Repeat("x", 200_000)
	for i := range 100 { // 20 MB; the journal keeps 8 MiB and takes 16
		if err := g.nodes[0].write(1, replication.FileID(10+i), 0, big); err != nil {
			t.Fatal(err)
		}
		eventually(t, "it has the write, or has failed", func() bool { // if it fell behind the active node's journal, it would be resynced
			return n.j.Last() == g.nodes[0].j.Last() || n.s.Status().Failed != ""
		})
	}
	eventually(t, "it has everything, or has failed", func() bool {
		st := n.s.Status()
		return st.Failed != "" || st.Position.Seq == g.nodes[0].s.Status().Position.Seq
	})
	if st := n.s.Status(); st.Failed != "" || st.HeldBack == 0 {
		t.Errorf("%+v", st)
	}
}

// late is a source whose walk waits.
type late struct {
	Resyncer
	walk chan struct{}
}

func (l late) Serve(ctx context.Context, m cluster.MemberNo, ch io.ReadWriter) error {
	<-l.walk
	return l.Resyncer.Serve(ctx, m, ch)
}

// Nothing of what is written during a resync is applied before its walk has ended. A large volume takes hours for it, and is written to meanwhile.
func TestAResyncEndsHoweverMuchIsWrittenMeanwhile(t *testing.T) {
	g := newGroup(t, 2)
	a, b := g.nodes[0], g.nodes[1]
	a.stop()
	walk := make(chan struct{})
	a.tweak = func(c *Config) { c.Resync = late{c.Resync, walk} }
	a.start()
	b.stop()
	g.lead(1)
	b.dirty = true
	b.start()
	eventually(t, "the resync has begun", func() bool { return b.s.Status().Inconsistent })
	big := strings.Repeat("x", 200_000)
	for i := range 150 { // 30 MB; the journal keeps 8 MiB and takes 16
		if err := a.write(1, replication.FileID(10+i), 0, big); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "it has everything, or has failed", func() bool {
		st := b.s.Status()
		return st.Failed != "" || st.Position.Seq == a.s.Status().Position.Seq
	})
	close(walk)
	if st := b.s.Status(); st.Failed != "" {
		t.Fatalf("%+v", st)
	}
	g.awaitInSync(1, 2)
	g.sameTrees(1, 2)
}

// The session begins with a resync, whose goroutine lasts as long as the session.
func TestAReplicaThatFallsBehindTheJournalIsResynced(t *testing.T) {
	g := newGroup(t, 2, insync.Async)
	s, active := g.lead(1), g.nodes[0]
	eventually(t, "the first resync is over", func() bool {
		st := g.nodes[1].s.Status()
		return st.Source == 1 && !st.Inconsistent && active.write(1, 9, 0, "x") == nil && st.Applied > 0
	})
	s.mu.Lock()
	f := s.followers.all[0]
	s.mu.Unlock()
	func() {
		f.wmu.Lock() // the link is congested
		defer f.wmu.Unlock()
		for i := range 40 { // more than the journal and the cache of recent records hold
			if err := active.write(1, 10, 0, strings.Repeat(string(rune('A'+i)), 900_000)); err != nil {
				t.Fatal(err)
			}
		}
	}()
	g.sameTrees(1, 2)
}
