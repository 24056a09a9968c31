package archive

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/tree"
)

func TestAnArchiveIsNotShownAsRecordingDuringTheFirstSync(t *testing.T) {
	w := newWorld(t, 1, t.TempDir())
	began := time.Now()
	w.a.cfg.uptime = func() time.Duration { return time.Since(began) }
	var lineage atomic.Uint64
	source := Source{Trees: []*tree.Tree{w.tree}, Replica: func() Replica { return Replica{Volumes: []string{"data"}, Lineage: lineage.Load()} }}
	socket := filepath.Join(t.TempDir(), "feed")
	l, err := Listen(socket)
	w.must(err)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	wg.Go(func() { // serves one session only, so that the recorder cannot resume
		if c, err := l.Accept(); err == nil {
			defer c.Close()
			source.Serve(c)
		}
	})
	wg.Go(func() { w.a.Run(ctx, socket) })
	w.must(w.a.await(ctx, func() bool { return w.a.board.status.Phase == Recording }))
	if s := w.a.CheckedStatus(ctx, tier.Hang); s.Phase != Recording {
		t.Fatalf("before the sync, the archive is %s: %s", s.Phase, s.Why)
	}
	lineage.Add(1)
	if s := w.a.CheckedStatus(ctx, tier.Hang); s.Phase != Syncing {
		t.Errorf("after the sync, the archive is %s, want %s", s.Phase, Syncing)
	}
}
