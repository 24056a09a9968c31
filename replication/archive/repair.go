package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	bolt "go.etcd.io/bbolt"

	"github.com/hanode/hanode/replication/delta"
)

// Fetch is a request from a damaged archive to that of another node. Without any field, it asks only for Fetched.Offer.
type Fetch struct {
	Sums []uint64 // the blocks with these checksums, wherever they are

	Begin  bool          // start an export
	Export string        // with one of the following; alone, it ends the export
	Blocks []delta.Block // of the contents
	File   *FilePart
}

// FilePart selects the bytes of a delta file from an offset on. Number 0 is meta.
type FilePart struct {
	No  uint64
	Off int64
}

// Fetched is the response to a Fetch.
type Fetched struct {
	Data   []byte
	Export string
	Offer  Offer
}

// Peer is the archive of the same service on another node.
type Peer struct {
	Name  string
	Fetch func(Fetch) (Fetched, error)
}

// Repair replaces damaged blocks with those of other archives. If that is not enough, it copies a whole archive.
func (a *Archive) Repair(ctx context.Context, peers []Peer) error {
	if !a.repairing.TryLock() {
		return errors.New("a repair is already running")
	}
	defer a.repairing.Unlock()
	if no := a.damage.unreadableIndex(); no != 0 {
		a.index(no) // a temporary error needs no copy
	}
	wanted := a.damage.list()
	done := func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.damage.with(func() { wanted = slices.DeleteFunc(wanted, func(b summedBlock) bool { return !a.damage.blocks[b] }) })
		return a.broken == nil && len(wanted) == 0 && a.st.LostUntil <= a.st.Running && a.damage.frozen() == nil && a.damage.unreadableIndex() == 0
	}
	if done() {
		return nil
	}
	failures := make([]error, len(peers))
	for _, repair := range []func(Peer) error{func(p Peer) error { return a.fetchBlocks(p, wanted) }, func(p Peer) error { return a.copyFrom(ctx, p) }} {
		for i, p := range peers {
			if failures[i] != nil {
				continue
			}
			if failures[i] = repair(p); errors.Is(failures[i], errCopyOutdated) {
				failures[i] = repair(p)
			}
			if done() {
				a.repaired(p.Name)
				return nil
			}
		}
	}
	var reasons []string
	for i, p := range peers {
		reasons = append(reasons, fmt.Sprintf("from %s: %v", p.Name, failures[i]))
	}
	why := strings.Join(reasons, "; ")
	if len(peers) == 0 {
		why = "because no other node keeps an archive"
	}
	a.damage.with(func() { a.damage.outcome = "It could not be repaired " + why })
	return errors.New("cannot repair the archive " + why)
}

func (a *Archive) repaired(source string) {
	a.cfg.Log.Info("the archive was repaired", "from", source)
	a.damage.with(func() {
		if len(a.damage.blocks) == 0 {
			a.damage.outcome = "It was repaired from " + source
		}
	})
}

func (a *Archive) fetchBlocks(p Peer, wanted []summedBlock) error {
	if a.damage.frozen() != nil {
		return nil
	}
	for part := range slices.Chunk(wanted, pageBlocks) {
		var q Fetch
		for _, b := range part {
			q.Sums = append(q.Sums, b.Sum)
		}
		got, err := p.Fetch(q)
		if err == nil {
			a.mu.Lock()
			if err = a.claim(); err == nil { // heal would recreate a deleted directory without its marker
				_, err = a.heal(part, got.Data)
			}
			a.mu.Unlock()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// heal repairs each damaged block for which data has a block with the right checksum, and counts them. mu is held.
func (a *Archive) heal(damaged []summedBlock, data []byte) (int, error) {
	if a.written {
		return 0, errors.New("this archive cannot complete its last write")
	}
	good := map[uint64][]byte{}
	for block := range slices.Chunk(padded(data), delta.BlockSize) {
		good[sumOf(block)] = block
	}
	damaged = slices.DeleteFunc(slices.Clone(damaged), func(b summedBlock) bool { return b.Sum == 0 || good[b.Sum] == nil || !a.stores(b) })
	inContents, inDeltas := newPending(nil, 0), batch{}
	for _, b := range damaged {
		if b.File == 0 {
			inContents.PutSlot(b.Block, inContents.keep(good[b.Sum]))
		} else {
			inDeltas.add(repairKey(b.File, b.Sum), good[b.Sum])
		}
	}
	a.reader.closeFiles() // a file may have been deleted
	_, err := a.mirror.store(inContents.Layer)
	if err == nil && len(inDeltas) > 0 {
		err = a.mirror.update(func(tx *bolt.Tx) error { return inDeltas.store(table{tx.Bucket(bucketRepairs)}) })
	}
	if err != nil {
		return 0, err
	}
	for _, b := range damaged {
		a.damage.forget(b)
	}
	return len(damaged), nil
}

// readAgainst reads the latest blocks for a comparison with the replica's, which repair them if they can. mu is held.
func (a *Archive) readAgainst(first delta.Block, buf, replica []byte) error {
	err := a.pending.Read(first, buf)
	for errors.Is(err, errDamaged) && a.claim() == nil {
		if n, _ := a.heal(a.damage.list(), replica); n == 0 {
			break
		}
		a.repaired("this node's replica")
		err = a.pending.Read(first, buf)
	}
	return err
}

// Serve answers the Fetch of another node.
func (a *Archive) Serve(ctx context.Context, q Fetch) (out Fetched, err error) {
	switch {
	case len(q.Sums)+len(q.Blocks) > pageBlocks:
		err = fmt.Errorf("at most %d blocks can be fetched at once", pageBlocks)
	case len(q.Sums) > 0:
		out.Data, err = a.findBlocks(ctx, q.Sums)
	case q.Export != "":
		out.Data, err = a.readExport(q)
	default:
		out, err = a.offer(ctx, q.Begin)
	}
	return out, err
}

// findBlocks searches the contents, and then the delta files. A block that a flush moves meanwhile is found there.
func (a *Archive) findBlocks(ctx context.Context, sums []uint64) (data []byte, err error) {
	a.catchUp(ctx)
	a.mu.Lock()
	if !a.pending.empty() {
		a.flush() // a paused archive still has its older blocks
	}
	m := a.mirror
	a.mu.Unlock()
	wanted := map[uint64]bool{}
	for _, sum := range sums {
		wanted[sum] = true
	}
	take := func(blocks []byte) {
		for block := range slices.Chunk(padded(blocks), delta.BlockSize) {
			if sum := sumOf(block); wanted[sum] {
				data = append(data, block...)
				delete(wanted, sum)
			}
		}
	}
	buf := make([]byte, delta.BlockSize)
	for at := (delta.Block{}); len(wanted) > 0 && ctx.Err() == nil; {
		page, _ := m.page(&at) // damage here has raised this node's alarm
		for _, b := range page {
			if wanted[b.Sum] {
				_, block, _ := m.nextData(b.Block, buf)
				take(block)
			}
		}
		if len(page) == 0 {
			break
		}
	}
	a.mu.Lock()
	files := slices.Clone(a.files)
	a.mu.Unlock()
	for i := len(files) - 1; i >= 0 && len(wanted) > 0 && ctx.Err() == nil; i-- {
		x, err := a.index(files[i].No)
		if err != nil {
			continue
		}
		for _, f := range x.frames {
			if slices.ContainsFunc(f.sums, func(sum uint64) bool { return wanted[sum] }) {
				raw, err := readFrame(a.deltaPath(f.file), f)
				if err != nil && !errors.Is(err, errDamaged) { // it may have expired
					break
				}
				for j := range f.sums {
					block, _ := m.oldBlock(a.deltaPath(f.file), f, raw, j)
					take(block)
				}
			}
		}
	}
	return data, ctx.Err()
}
