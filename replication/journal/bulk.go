package journal

import (
	"errors"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// This file is the bulk path (rule D18), by which the data of large writes reaches the disk only in the volume's files.
//
// Such a record is "detached": its data goes into a slab, and the segment gets a stub (slab.go). Slabs are files that are reused before the kernel writes
// them back. Three conditions keep the guarantees of the journal:
//
//   - Data is discarded only when the files contain it, and after a mark says from where to replay if the process dies.
//   - A detached record becomes durable through a checkpoint at or after it, or else through a sync of its slab.
//   - Nothing is discarded while a record after the last checkpoint is durable or is being synced.
//
// After a power failure, the journal therefore ends at the first record after the checkpoint whose data is missing, and that record was not durable.

// Bulk configures the bulk path. A journal that may contain detached records must be opened with Boot and SyncFiles.
type Bulk struct {
	Boot      string       // the host's boot ID; "": nothing is detached
	SyncFiles func() error // makes the files of all volumes durable, whether or not they are open

	Scale int // divides the sizes below, so that tests reach the bulk path with little data; 0: 1

	large int   // the smallest write that is detached, in bytes
	after int64 // bytes of large writes between two syncs from which detaching them pays
	trial int64 // bytes after which they are detached in the expectation of more
	slab  int   // bytes in a slab
}

func (b Bulk) withDefaults() Bulk {
	scale := max(b.Scale, 1)
	b.large, b.after, b.slab = 32<<10/scale, int64(4<<20/scale), replication.MaxData/scale
	b.trial = b.after / 4
	return b
}

// bulk is the state of the bulk path, with mu held.
type bulk struct {
	slabs    [slabCount]slab
	filling  *slab  // receives the next data
	unnamed  bool   // the name of a slab is not durable
	lastStub uint64 // no later record is detached
	inFiles  uint64 // the files contain every record up to here, at least in the page cache
	gone     uint64 // the data of records up to here may be missing
	wanted   uint64 // records up to here are durable, or are being synced

	unsynced int64 // bytes of large writes since the last sync
	streak   bool  // they reached Bulk.after before that sync
	cautious bool  // the last time that writes were detached on trial, the sync came too early
}

// SlabSize returns the capacity of one slab in bytes.
func (j *Journal) SlabSize() int64 { return int64(j.lim.Bulk.slab) }

// IsLarge reports whether a write of so many bytes may be detached.
func (j *Journal) IsLarge(bytes int) bool { return bytes >= j.lim.Bulk.large }

// AppendBulk is Append, but detaches large writes once they arrive in bulk, as long as a slab has space. The caller frees slabs with Discard.
func (j *Journal) AppendBulk(first cluster.Position, b []byte) error {
	j.wmu.Lock()
	defer j.wmu.Unlock()
	last, err := j.contiguous(first, b)
	if err != nil || len(b) == 0 {
		return err
	}
	if j.lim.Bulk.Boot == "" || !j.IsLarge(len(b)) {
		return j.append(first.Seq, last, b)
	}
	var parts [][]byte
	from := 0
	for at := 0; at < len(b); {
		h, _ := replication.ParseHead(b[at:]) // contiguous has checked it
		if stub := j.detach(h, b[at:at+h.Len]); stub != nil {
			parts, from = append(parts, b[from:at], stub), at+h.Len
		}
		at += h.Len
	}
	return j.append(first.Seq, last, append(parts, b[from:])...)
}

// detach stores the data of a record in a slab and returns its stub, or nil if the record goes into the segment as it is. wmu is held.
func (j *Journal) detach(h replication.Head, record []byte) []byte {
	if h.Kind != replication.Write || replication.DataLen(record) != len(record)-writeHead {
		return nil
	}
	data := record[writeHead:]
	if !j.IsLarge(len(data)) || len(data) > j.lim.Bulk.slab {
		return nil
	}
	j.mu.Lock()
	inBulk := j.inBulk()
	j.bulk.unsynced += int64(len(data))
	j.mu.Unlock()
	if !inBulk {
		return nil
	}
	at, ok := j.storeData(h.Pos.Seq, data)
	if !ok {
		return nil
	}
	return stubOf(h, record, at)
}

// inBulk reports whether syncs are rare enough. A sync of detached records needs several flushes instead of one. mu is held.
func (j *Journal) inBulk() bool {
	b := &j.bulk
	return b.streak || b.unsynced >= j.lim.Bulk.after || !b.cautious && b.unsynced >= j.lim.Bulk.trial
}

// Slabs reports whether any slab is in use, and whether large writes are about to find none.
func (j *Journal) Slabs() (used, scarce bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := 0
	for i := range j.bulk.slabs {
		if j.bulk.slabs[i].last != 0 {
			n++
		}
	}
	return n > 0, n > slabCount-2 && j.inBulk()
}

// Detached reports whether a record after the last checkpoint is detached.
func (j *Journal) Detached() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.bulk.lastStub > j.applied
}

// Discard notes that the files contain every record up to applied, including its timestamps, and frees the slabs whose records are at or before both applied
// and unneeded. If it reports blocked, nothing can be freed before CheckpointFiles or Checkpoint. It must not overlap with Cut or Reset.
func (j *Journal) Discard(applied, unneeded uint64) (blocked bool, err error) {
	j.wmu.Lock()
	defer j.wmu.Unlock()
	j.mu.Lock()
	b := &j.bulk
	b.inFiles = max(b.inFiles, min(applied, j.last.Seq))
	upto, gone := min(b.inFiles, max(unneeded, j.segs[0].base.Seq)), uint64(0)
	for i := range b.slabs {
		if last := b.slabs[i].last; last <= upto {
			gone = max(gone, last)
		}
	}
	blocked = gone > j.applied && b.wanted > j.applied
	if err = j.broken; err != nil || gone == 0 || blocked {
		j.mu.Unlock()
		return blocked, err
	}
	b.gone = max(b.gone, gone) // from here on, a sync makes a checkpoint
	mark, replayed := replayMark{lineage: j.lineage, from: b.inFiles, boot: j.lim.Bulk.Boot}, gone > j.applied
	j.mu.Unlock()
	if replayed {
		err = j.writeMark(mark)
	}
	if NoRoom(err) {
		return false, nil
	} else if err != nil {
		return false, j.fail(fmt.Errorf("cannot store the replay position: %w", err))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range b.slabs {
		if s := &b.slabs[i]; s.last <= gone {
			b.free(s)
		}
	}
	return false, nil
}

// Whole is the first record from which on the journal still has all data, as far as is known. A Reader that misses data raises it.
func (j *Journal) Whole() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return max(j.segs[0].base.Seq, j.bulk.gone) + 1
}

// FilesFailed is told that a sync of the files has failed. The kernel may have dropped their dirty pages, so the journal is broken if it cannot replay them.
func (j *Journal) FilesFailed(err error) {
	if j.Detached() {
		_ = j.failFiles(err)
	}
}

// SyncWith is Sync for a caller that has a faster way than Bulk.SyncFiles to make durable what it has reported to Discard.
func (j *Journal) SyncWith(syncFiles func() error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	want := j.last.Seq
	if j.announceSync(want) {
		j.mu.Unlock()
		err := j.CheckpointFiles(syncFiles)
		j.mu.Lock()
		if err != nil {
			return err
		}
	}
	return j.syncTo(want)
}

// syncAll is Sync with ckmu held.
func (j *Journal) syncAll() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	want := j.last.Seq
	if j.announceSync(want) {
		j.mu.Unlock()
		err := j.checkpointFiles(j.lim.Bulk.SyncFiles)
		j.mu.Lock()
		if err != nil {
			return err
		}
	}
	return j.syncTo(want)
}

// announceSync stops Discard, and reports whether a sync up to want must begin with a checkpoint. mu is held.
func (j *Journal) announceSync(want uint64) bool {
	b := &j.bulk
	if want <= j.durable {
		return false
	}
	b.wanted = max(b.wanted, want)
	if b.unsynced > j.lim.Bulk.trial {
		b.cautious = b.unsynced < j.lim.Bulk.after
	}
	b.streak, b.unsynced = b.unsynced >= j.lim.Bulk.after, 0
	return min(b.lastStub, b.inFiles) > j.applied
}

// CheckpointFiles makes a checkpoint at the position that Discard was last given. syncFiles makes the files durable.
func (j *Journal) CheckpointFiles(syncFiles func() error) error {
	j.ckmu.Lock()
	defer j.ckmu.Unlock()
	return j.checkpointFiles(syncFiles)
}

func (j *Journal) checkpointFiles(syncFiles func() error) error {
	j.mu.Lock()
	pos, applied, err := j.bulk.inFiles, j.applied, j.broken
	j.mu.Unlock()
	if err != nil || pos <= applied {
		return err
	}
	if err := syncFiles(); err != nil {
		return j.failFiles(err)
	}
	return j.checkpointPastStubs(pos)
}

// checkpointPastStubs is a checkpoint that makes the records up to applied durable, and no others. Until it is stored, nothing may claim that they are:
// a replay would need their data. Both blocks are written, because Open falls back on the older one. ckmu is held.
func (j *Journal) checkpointPastStubs(applied uint64) error {
	j.mu.Lock()
	for j.syncing {
		j.cond.Wait()
	}
	err := j.broken
	if err == nil && j.durable < applied {
		err = j.flush(nil)
	}
	j.mu.Unlock()
	for i := 0; i < 2 && err == nil; i++ {
		if err = j.slots.write(j.lineage, applied, max(applied, j.Durable())); err != nil {
			err = j.fail(fmt.Errorf("cannot store the applied position: %w", err))
		}
	}
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.applied, j.durable = applied, max(j.durable, applied)
	j.cond.Broadcast()
	return nil
}

// restartBulk adapts the state to a journal that now ends at j.last. mu is held.
func (j *Journal) restartBulk(reset bool) {
	b, last := &j.bulk, j.last.Seq
	b.lastStub, b.gone, b.inFiles, b.wanted = min(b.lastStub, last), min(b.gone, last), j.applied, last
	for i := range b.slabs {
		if s := &b.slabs[i]; reset || last == 0 {
			b.free(s)
		} else {
			s.last = min(s.last, last)
		}
	}
}

var errNoSyncFiles = errors.New("the journal contains large writes that only a volume server can recover")
