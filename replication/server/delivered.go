package server

import (
	"context"
	"fmt"
	"sync"

	"github.com/hanode/hanode/cluster"
)

// delivered holds the newest facts that an engine has passed to all of its parts. The zero value is ready for use.
type delivered struct {
	mu      sync.Mutex
	facts   cluster.Facts
	changed chan struct{}
}

func (d *delivered) set(f cluster.Facts) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.facts = f
	if d.changed != nil {
		close(d.changed)
		d.changed = nil
	}
}

// get returns the facts, and a channel that the next call of set closes.
func (d *delivered) get() (cluster.Facts, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed == nil {
		d.changed = make(chan struct{})
	}
	return d.facts, d.changed
}

// awaitEpoch waits until the facts have reached epoch e. The request for a promotion can arrive before the facts that
// grant it, and a part that does not have them yet would refuse it.
func (d *delivered) awaitEpoch(ctx context.Context, e cluster.Epoch) (cluster.Facts, error) {
	for {
		f, changed := d.get()
		if f.Epoch >= e {
			return f, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return f, fmt.Errorf("the cluster log on this node has not reached epoch %d: %w", e, ctx.Err())
		}
	}
}
