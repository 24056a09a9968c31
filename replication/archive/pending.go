package archive

import (
	"bytes"
	"errors"
	"sync"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// pending is what has changed since the last flush: the new values in a layer over the mirror, and the old ones in sections.
type pending struct {
	*delta.Layer
	data     [][]byte // by slot, from 1
	sections []section
	freed    []uint64 // contents that no inode uses anymore
	lost     []uint64 // checksums of old blocks that were damaged
	bytes    int64    // estimated memory

	// The keys that the last section already has, and the first content that was created in it.
	inodes       map[delta.Ref]bool
	entries      map[delta.Name]bool
	blocks       map[delta.Block]bool
	firstContent uint64
}

// valueBytes is the estimated memory for one changed value, without its data.
const valueBytes = 256

func newPending(base delta.State, nextContent uint64) *pending {
	p := &pending{}
	p.Layer = delta.NewLayer(base, func(s delta.Slot, buf []byte) error {
		copy(buf, p.block(s))
		return nil
	})
	p.cut(nextContent)
	return p
}

func (p *pending) block(s delta.Slot) []byte { return p.data[s-1] }

func (p *pending) keep(block []byte) delta.Slot {
	if delta.IsZero(block) {
		return delta.Zeros
	}
	b := spareBlocks.Get().(*[delta.BlockSize]byte)[:]
	clear(b[copy(b, block):])
	p.data = append(p.data, b)
	p.bytes += delta.BlockSize
	return delta.Slot(len(p.data))
}

// spareBlocks saves a page fault and garbage collection for each block that is recorded.
var spareBlocks = sync.Pool{New: func() any { return new([delta.BlockSize]byte) }}

// release gives up the blocks after a flush.
func (p *pending) release() {
	for _, b := range p.data {
		spareBlocks.Put((*[delta.BlockSize]byte)(b))
	}
	p.data = nil
}

func (p *pending) last() *section { return &p.sections[len(p.sections)-1] }

func (p *pending) empty() bool { return len(p.sections) == 1 && p.last().empty() }

// here returns the number of the section that begins at the present state, or would after a cut.
func (p *pending) here() int {
	if n := len(p.sections); n > 0 && p.last().empty() {
		return n - 1
	}
	return len(p.sections)
}

// cut makes a section begin at the present state.
func (p *pending) cut(nextContent uint64) {
	if p.here() == len(p.sections) {
		p.sections = append(p.sections, section{})
		p.inodes, p.entries, p.blocks = map[delta.Ref]bool{}, map[delta.Name]bool{}, map[delta.Block]bool{}
	}
	p.firstContent = nextContent
}

// store is the delta.Store to which the recorder applies operations. The archive's mu is held.
type store struct{ a *Archive }

func (s store) Inode(r delta.Ref) (*delta.Inode, error)        { return s.a.pending.Inode(r) }
func (s store) Entry(n delta.Name) (replication.FileID, error) { return s.a.pending.Entry(n) }
func (s store) Names(r delta.Ref) ([]delta.Name, error)        { return s.a.pending.Names(r) }
func (s store) Read(b delta.Block, buf []byte) error           { return s.a.pending.Read(b, buf) }

func (s store) List(dir delta.Ref, after uint64, limit int) ([]delta.Entry, error) {
	return s.a.pending.List(dir, after, limit)
}

func (s store) Extents(content uint64, within delta.Extent) ([]delta.Extent, error) {
	return s.a.pending.Extents(content, within)
}

func (s store) NewContent() uint64 {
	s.a.st.NextContent++
	return s.a.st.NextContent - 1
}

func (s store) SetInode(r delta.Ref, n *delta.Inode) error {
	p := s.a.pending
	old, err := p.Inode(r)
	if err != nil {
		return err
	}
	if !p.inodes[r] {
		p.inodes[r] = true
		p.last().inodes = append(p.last().inodes, oldInode{r, old})
		p.bytes += valueBytes + xattrBytes(old) + xattrBytes(n)
	}
	switch {
	case old == nil || old.Content == 0 || n != nil && n.Content == old.Content:
	case old.Content >= p.firstContent: // no restore point has seen it
		p.DropContent(old.Content)
	default:
		p.freed = append(p.freed, old.Content)
	}
	p.PutInode(r, n)
	return nil
}

func xattrBytes(n *delta.Inode) (sum int64) {
	if n == nil {
		return 0
	}
	for _, x := range n.Xattrs {
		sum += int64(len(x.Name) + len(x.Value))
	}
	return sum + int64(len(n.Target))
}

func (s store) SetEntry(n delta.Name, id replication.FileID) error {
	p := s.a.pending
	old, err := p.Entry(n)
	if err != nil || old == id {
		return err
	}
	if !p.entries[n] {
		p.entries[n] = true
		p.last().entries = append(p.last().entries, oldEntry{n, old})
		p.bytes += valueBytes + 2*int64(len(n.Name))
	}
	p.PutEntry(n, id)
	return nil
}

func (s store) SetBlock(b delta.Block, data []byte) error {
	// One truncation can change more than fits in memory, so this may flush in the middle of an operation.
	if s.a.pending.bytes >= 2*s.a.cfg.flushBytes {
		if err := s.a.flush(); err != nil {
			return err
		}
	}
	p := s.a.pending
	slot, changed := p.Slot(b)
	recorded := p.blocks[b]
	switch {
	case recorded && slot != delta.Zeros && !delta.IsZero(data): // no section refers to this slot
		copy(p.block(slot), data)
		return nil
	case recorded:
	case b.Content >= p.firstContent:
		p.blocks[b] = true
	default:
		old := spareBlocks.Get().(*[delta.BlockSize]byte)
		defer spareBlocks.Put(old)
		var sum uint64
		if changed {
			if err := p.Read(b, old[:]); err != nil || bytes.Equal(old[:], data) {
				return err
			}
		} else {
			sums, err := s.a.reader.read(b, old[:])
			if errors.Is(err, errDamaged) { // the delta file gets a placeholder with the right checksum, for a later repair
				old[0], p.lost = 1, append(p.lost, sums[0])
			} else if err != nil || bytes.Equal(old[:], data) {
				return err
			}
			slot, sum = p.keep(old[:]), sums[0]
		}
		p.blocks[b] = true
		p.last().blocks = append(p.last().blocks, oldBlock{b, slot, sum})
	}
	p.PutSlot(b, p.keep(data))
	p.bytes += valueBytes / 2
	return nil
}
