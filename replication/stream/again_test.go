package stream

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// smallDisk is a resync into a tree that takes at most so many bytes.
type smallDisk struct {
	memResync
	most  int
	tries atomic.Int32
}

func (r *smallDisk) Fetch(ctx context.Context, m cluster.MemberNo, ch io.ReadWriter, full bool) error {
	r.tries.Add(1)
	if err := r.memResync.Fetch(ctx, m, ch, full); err != nil {
		return err
	}
	return r.t.fits(r.most)
}

func (t *memTree) fits(most int) error {
	n := 0
	for _, f := range t.copy() {
		n += len(f)
	}
	if n > most {
		return fmt.Errorf("%d bytes: %w", n, unix.ENOSPC)
	}
	return nil
}

func TestACopyWithoutRoomFollowsAgainWhenTheActiveHasDeletedWhatDidNotFit(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 2)
	b := g.nodes[1]
	b.stop()
	small := &smallDisk{memResync: memResync{b.tree}, most: 1000}
	b.tree.full = small.most
	b.tweak = func(c *Config) { c.Resync, c.Explain = small, func(err error) string { return "full: " + err.Error() } }
	b.start()
	a := g.lead(1)
	g.awaitInSync(1, 2)
	before := small.tries.Load()
	began := time.Now()
	if err := g.nodes[0].write(1, 7, 0, strings.Repeat("x", 2000)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it was compared, and the active knows why that does not help", func() bool {
		st := a.Status()
		return small.tries.Load() > before && strings.HasPrefix(st.Replicas[0].Why, "full: ") && strings.HasPrefix(b.s.Status().Failed, "full: ")
	})
	if g.inSync().Has(2) {
		t.Fatal("a copy that lacks something is in sync")
	}
	time.Sleep(time.Second)
	if n, took := small.tries.Load()-before, time.Since(began); float64(n) > 1+took.Seconds() {
		t.Errorf("%d comparisons in %v", n, took)
	}
	op := replication.Op{Kind: replication.Forget, ID: 7}
	seq, err := a.Log(1).Submit(&op)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := g.nodes[0].tree.Apply(&op); err != nil {
		t.Fatal(err)
	}
	a.Log(1).Done(seq, nil)
	g.awaitInSync(1, 2)
	g.sameTrees(1, 2)
	if st := b.s.Status(); st.Failed != "" || st.Inconsistent {
		t.Errorf("it follows, and says %+v", st)
	}
}
