package server

import (
	"context"
	"sync"
)

// keptShare is the part of the disk's free room that the journal may take for another site.
const keptShare = 4

// roomForSites is how many bytes the journal may keep beyond journal_size. The stream asks at each
// checkpoint, so the journal gives room back as the files grow.
func (w *works) roomForSites() int64 {
	fs, err := w.trees[0].Statfs()
	if err != nil {
		return 0
	}
	kept := w.journal.Kept()
	room := (int64(fs.Bavail)*fs.Bsize + kept) / keptShare
	if kept > 0 && kept < room {
		w.segments.start(w.journal.Run)
	}
	return room
}

// segmentMaker makes the segments of a growing journal ahead of their use. A writer would wait for
// each new one to be allocated and synced.
type segmentMaker struct {
	mu   sync.Mutex
	halt context.CancelFunc // nil: it has not been started
	done sync.WaitGroup
}

func (m *segmentMaker) start(run func(context.Context) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halt != nil {
		return
	}
	ctx, halt := context.WithCancel(context.Background())
	m.halt = halt
	m.done.Go(func() { _ = run(ctx) }) // Append meets the same errors, and tells them
}

// stop ends it for good.
func (m *segmentMaker) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halt == nil {
		m.halt = func() {}
	}
	m.halt()
	m.done.Wait()
}
