package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
)

// ownDisk is what this copy has on its own disk, whatever its role: the journal, the state beside
// it, and trees that hold the journal up to a checkpoint.
//
// state is what was stored last, and each change begins from it. A checkpoint claims only what
// every tree holds durably, and the journal keeps whatever is later. Nobody cuts the journal while
// a checkpoint is made.
type ownDisk struct {
	*copyRun
	storing       sync.Mutex    // held while a change of the state is stored
	state         journal.State // written with storing and mu held
	checkpointing sync.Mutex
	inTrees       func() uint64 // up to where the trees hold everything
	bulk          bulkPath
	recent        recent
	numbered      uint64 // the checkpoint at which the serial number was last raised

	leaveFree atomic.Bool // see cluster.Facts
	minFree   atomic.Int64
}

// headroom is the journal's soft limit: it leaves three quarters of min_free. An archive gives up ordinary restore points
// below min_free, and protected ones below half of it, so the journal's old records rank between the two.
func (d *ownDisk) headroom(journalSize int64) int64 {
	if !d.leaveFree.Load() {
		return math.MaxInt64
	}
	fs, err := d.cfg.Volumes[0].Tree.Statfs()
	if err != nil {
		return math.MaxInt64
	}
	minFree := cmp.Or(d.minFree.Load(), int64(fs.Blocks)*fs.Bsize/10)
	if minFree > 4*journalSize { // the journal cannot fill half of it, so lagging replicas keep their records
		return math.MaxInt64
	}
	return int64(fs.Bavail)*fs.Bsize - minFree/4*3
}

// store changes the durable state. Not with mu held.
func (d *ownDisk) store(change func(*journal.State)) error {
	d.storing.Lock()
	defer d.storing.Unlock()
	d.mu.Lock()
	st := d.state
	d.mu.Unlock()
	change(&st)
	if err := d.cfg.Store(st); err != nil {
		d.whole.fail(fmt.Errorf("cannot store the replica state: %w", err))
		return err
	}
	d.mu.Lock()
	d.state = st
	d.mu.Unlock()
	return nil
}

// appendRecords journals records. A full journal is emptied by a checkpoint first.
func (d *ownDisk) appendRecords(b []byte) error {
	h, err := replication.ParseHead(b)
	if err != nil {
		return err
	}
	write := d.cfg.Journal.Append
	if d.cfg.Journal.IsLarge(len(b)) && d.bulk.use().detach {
		write = d.cfg.Journal.AppendBulk
		d.bulk.appended.Add(int64(len(b)))
	}
	for try := 0; ; try++ {
		err := write(h.Pos, b)
		if !errors.Is(err, journal.ErrFull) || try == 100 {
			return err
		}
		d.mu.Lock()
		resync := d.state.Inconsistent
		d.mu.Unlock()
		if resync { // nothing is applied before its end, however long that takes
			d.cfg.Journal.Stretch()
			continue
		}
		if err := d.checkpoint(); err != nil {
			return err
		}
		select {
		case <-d.ctx.Done():
			return d.ctx.Err()
		case <-time.After(20 * time.Millisecond): // the applier, or the applications, come on meanwhile
		}
	}
}

// syncJournal makes durable what is journalled.
func (d *ownDisk) syncJournal() error {
	if d.cfg.Journal.Detached() {
		d.discard(d.bulk.use())
	}
	err := d.cfg.Journal.SyncWith(d.syncChanged)
	if err != nil {
		d.whole.fail(fmt.Errorf("journal sync failed: %w", err))
	}
	return err
}

// cutJournal takes back every record after a sequence.
func (d *ownDisk) cutJournal(after uint64) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	d.recent.forget()
	return d.cfg.Journal.Cut(after)
}

// resetJournal begins the journal anew after a position.
func (d *ownDisk) resetJournal(after cluster.Position) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	d.recent.forget()
	return d.cfg.Journal.Reset(after)
}

// runCheckpoints makes the trees durable from time to time, so that a restart has little to redo and the journal can be released.
func (d *ownDisk) runCheckpoints(ctx context.Context) {
	t := time.NewTicker(d.cfg.Checkpoint)
	defer t.Stop()
	for first := true; ; first = false {
		d.raiseSerial(first)
		select {
		case <-t.C:
			d.recent.forget() // so that an idle server does not keep the memory
			if err := d.checkpoint(); err != nil && ctx.Err() == nil {
				d.cfg.Log.Error("checkpoint failed", "why", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// raiseSerial lets a later start detect a volume that is older than the current checkpoint (D22). A full disk only delays it.
func (d *ownDisk) raiseSerial(always bool) {
	d.mu.Lock()
	next := d.state.Serial + 1
	d.mu.Unlock()
	at := d.cfg.Journal.Applied()
	if d.cfg.WriteSerials == nil || !always && at == d.numbered {
		return
	}
	if err := d.cfg.WriteSerials(next); err != nil {
		d.cfg.Log.Warn("a restore of a single volume may go unnoticed", "why", err)
	} else if d.store(func(st *journal.State) { st.Serial = next }) == nil {
		d.numbered = at
	}
}

// checkpoint makes durable what is applied.
func (d *ownDisk) checkpoint() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	d.mu.Lock()
	skip := d.state.Inconsistent
	d.mu.Unlock()
	if used, _ := d.cfg.Journal.Slabs(); used {
		d.discard(d.bulk.use())
	}
	d.cfg.Journal.DropFreeSlabs() // or the syncfs would write them
	pos := d.inTrees()
	applied := d.cfg.Journal.Applied()
	if skip || pos < applied {
		return nil
	}
	if pos != applied { // else the same again, so that a full journal can let go of everything up to it
		if err := d.syncTrees(); err != nil {
			d.whole.fail(err)
			return err
		}
	}
	if err := d.cfg.Journal.Checkpoint(pos); err != nil {
		d.whole.fail(err)
		return err
	}
	if err := d.retireIntents(); err != nil {
		return err
	}
	d.keepForSites()
	return d.cfg.Journal.Release(pos)
}

func (d *ownDisk) syncTrees() error {
	appended := d.bulk.appended.Load()
	for _, v := range d.cfg.Volumes {
		if err := v.Tree.Sync(); err != nil {
			d.cfg.Journal.FilesFailed(err)
			return err
		}
	}
	d.bulk.synced.Store(appended)
	return nil
}
