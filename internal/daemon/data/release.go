package data

import (
	"context"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/server"
)

// Release lets a held replica follow the active although that destroys data. The permission covers
// only the data up to at, which the operator was shown. No file changes until an active connects.
func (v *Copy) Release(ctx context.Context, at cluster.Position) error {
	dir := disks.FirstBacking(v.Spec())
	id, err := v.ID(dir)
	if err != nil {
		return err
	}
	if _, err := v.whileStopped(ctx, func() error {
		st, err := journal.LoadState(disk.OS{}, dir, id)
		if err != nil {
			return err
		}
		v.mu.Lock()
		away := v.facts.Away
		v.mu.Unlock()
		if away {
			st.Epoch, st.Gen = 0, 0 // a site that was rolled back has lower epochs than this replica has seen
		}
		st.Discard = &at
		st.Clean, st.Boot = false, "" // all content is compared: such a site has also used positions and file ids twice
		return journal.StoreState(disk.OS{}, dir, st)
	}); err != nil {
		return fmt.Errorf("cannot release the replica: %w", err)
	}
	ctx, cancel := server.UntilStalled(ctx, orderedFor, v.opening.Load)
	defer cancel()
	return v.opened(ctx)
}
