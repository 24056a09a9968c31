package memory

import (
	"errors"
	"fmt"
	"unsafe"

	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

// taking is a checkpoint that is being taken out of the application's staging memory, a piece at a time: each piece is copied, summed and sent while it is in the processor's cache,
// and the standby works on it meanwhile. What the application does to a piece afterwards changes nothing.
type taking struct {
	changes []store.Change
	from    []source
}

// source is where the blocks of one region come from.
type source struct {
	o      *opened
	off    int64 // of the first block in the staging memory
	copied int   // blocks that are in the change's buffer
	summed int
}

// begin reads the table of a region's blocks, and the first of them. Whatever can be wrong with a checkpoint is found here, before anybody has heard of it.
func (t *taking) begin(i int, o *opened, p wire.Part) error {
	r, n := o.r, uint64(p.Blocks)
	room := store.TableRoom(int(p.Blocks))
	total := room + n*image.Block
	if n > image.Blocks(o.size) || p.Offset > store.BufferSize(r.spec.Size) || p.Offset+total > store.BufferSize(r.spec.Size) {
		return refuse(wire.Invalid, "region %s: checkpoint rejected because its %d blocks at offset %d are outside the staging memory", r.spec.Name, n, p.Offset)
	}
	if err := errors.Join(r.img.Reserve(o.size), r.buf.Reserve(0, 0, total)); err != nil {
		return fmt.Errorf("checkpoint rejected: %w", err)
	}
	ch, src := &t.changes[i], &t.from[i]
	*ch = store.Change{Region: r.img, Buffer: r.buf.Name, DataOff: room}
	if n == 0 {
		return nil
	}
	*src = source{o: o, off: int64(p.Offset + room), copied: int(min(n, wire.PageBlocks))}
	if _, err := o.stage.ReadAt(r.buf.Mem[:room+uint64(src.copied)*image.Block], int64(p.Offset)); err != nil {
		return fmt.Errorf("region %s: cannot read the staging memory: %w", r.spec.Name, err)
	}
	ch.Entries = unsafe.Slice((*store.Entry)(unsafe.Pointer(&r.buf.Mem[0])), n)
	ch.Data = r.buf.Mem[room:total]
	next := uint64(0)
	for _, e := range ch.Entries {
		if uint64(e.Block) < next || uint64(e.Block) >= image.Blocks(o.size) {
			return refuse(wire.Invalid, "region %s: checkpoint rejected because block %d is out of order or beyond the end of the region (%d bytes)", r.spec.Name, e.Block, o.size)
		}
		next = uint64(e.Block) + 1
	}
	return nil
}

// upTo makes sure that the first n blocks of region i are here, with their sums.
func (t *taking) upTo(i, n int) {
	ch, src := &t.changes[i], &t.from[i]
	for src.summed < n {
		if src.summed == src.copied {
			src.copied = min(n, src.copied+atOnce)
			to := ch.Data[src.summed*image.Block : src.copied*image.Block]
			if got, err := src.o.stage.ReadAt(to, src.off+int64(src.summed)*image.Block); err != nil {
				clear(to[got:]) // the application has cut its staging memory short: what it takes away is zero
			}
		}
		for ; src.summed < min(n, src.copied); src.summed++ {
			ch.Entries[src.summed].Sum = image.BlockSum(ch.Data[src.summed*image.Block:][:image.Block])
		}
	}
}

// atOnce is how many blocks are summed while the processor still has them in its nearest memory.
const atOnce = 16

// finish takes what is left, and the sums of the regions. It may be called again.
func (t *taking) finish() {
	for i := range t.changes {
		ch := &t.changes[i]
		t.upTo(i, len(ch.Entries))
		ch.Head.Sum = ch.Region.SumAfter(false, ch.Entries)
	}
}
