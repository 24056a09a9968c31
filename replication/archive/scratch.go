package archive

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// Scratch is a writable layer over a snapshot. Its blocks are in a file without a name, which is discarded with the snapshot.
// Its caller must exclude reads while it changes, and during List.
type Scratch struct {
	*delta.Layer
	a       *Archive
	file    *os.File
	slots   delta.Slot
	unused  []delta.Slot
	content uint64
	credit  int64 // bytes that may be written before the free space is checked again
}

var _ delta.Store = (*Scratch)(nil)

// Scratch makes a writable layer. The snapshot is then the first to be closed when disk space runs out.
func (s *Snapshot) Scratch() (*Scratch, error) {
	f, err := s.a.scratchFile()
	if err != nil {
		return nil, err
	}
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	if s.err != nil {
		f.Close()
		return nil, s.err
	}
	s.scratch = f
	w := &Scratch{a: s.a, file: f, content: 1 << 62} // far above the archive's numbers
	w.Layer = delta.NewLayer(s, func(slot delta.Slot, buf []byte) error {
		_, err := f.ReadAt(buf, int64(slot-1)*delta.BlockSize)
		return err
	})
	return w, nil
}

// scratchFile creates a file without a name.
func (a *Archive) scratchFile() (*os.File, error) {
	f, err := os.CreateTemp(a.path(dataName), "scratch")
	if err != nil {
		return nil, fmt.Errorf("cannot create scratch space: %w", err)
	}
	os.Remove(f.Name())
	return f, nil
}

// Available returns the bytes that are free above min_free.
func (a *Archive) Available() int64 {
	free, _, _ := a.cfg.space()
	return max(free-a.board.minFree.Load(), 0)
}

// Reserve returns ENOSPC if writing n bytes would take the free space below min_free.
func (w *Scratch) Reserve(n int) error {
	if w.credit < int64(n) {
		if w.credit = min(w.a.Available()/2, 16<<20); w.credit < int64(n) {
			return unix.ENOSPC
		}
	}
	w.credit -= int64(n)
	return nil
}

func (w *Scratch) NewContent() uint64 {
	w.content++
	return w.content
}

func (w *Scratch) SetEntry(n delta.Name, id replication.FileID) error {
	w.PutEntry(n, id)
	return nil
}

func (w *Scratch) SetInode(r delta.Ref, n *delta.Inode) error {
	old, err := w.Inode(r)
	if err != nil {
		return err
	}
	if old != nil && (n == nil || n.Content != old.Content) {
		for _, slot := range w.Slots(old.Content) {
			if slot != delta.Zeros {
				w.unused = append(w.unused, slot)
			}
		}
		w.DropContent(old.Content)
	}
	w.PutInode(r, n)
	return nil
}

func (w *Scratch) SetBlock(b delta.Block, data []byte) error {
	slot, _ := w.Slot(b)
	switch n := len(w.unused); {
	case slot != delta.Zeros:
	case delta.IsZero(data):
		w.PutSlot(b, delta.Zeros)
		return nil
	case n > 0:
		slot, w.unused = w.unused[n-1], w.unused[:n-1]
	default:
		w.slots++
		slot = w.slots
	}
	if _, err := w.file.WriteAt(data, int64(slot-1)*delta.BlockSize); err != nil {
		return err
	}
	w.PutSlot(b, slot)
	return nil
}
