package store

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/hanode/hanode/replication/memory/image"
)

// Buffer is memory of the store in which an image comes together before it is committed: filled by an application (which has it
// mapped too) or by a receiver. It has memory as far as that was reserved, and its file outlives the process so that a redo finds it.
type Buffer struct {
	Name  string
	Mem   []byte
	table uint64 // up to here it has memory, and
	most  uint64 // from where the blocks begin up to here
	file  *os.File
}

// BufferSize is what a buffer needs for one image of a region of at most max bytes: the table, then the blocks.
func BufferSize(most uint64) uint64 {
	return TableRoom(int(image.Blocks(most))) + image.Blocks(most)*image.Block
}

// TableRoom is the room that the table of so many entries takes before the blocks, which begin on a page.
func TableRoom(blocks int) uint64 { return (uint64(blocks)*EntrySize + page - 1) / page * page }

// NewBuffer makes a buffer; an older file of this name is replaced. The file cannot shrink: who maps it never meets its end.
func (s *Store) NewBuffer(name string, size uint64) (*Buffer, error) {
	path := filepath.Join(s.dir, name)
	os.Remove(path)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot create buffer %s: %w", name, err)
	}
	m, _, err := mapOpen(f, size)
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("cannot create buffer %s (%d bytes): %w", name, size, err)
	}
	return &Buffer{Name: name, Mem: m, file: f}, nil
}

// Used notes up to where an image took the buffer. The memory of a large one is given back when a smaller one has followed it: large ones that follow each other find it there.
func (b *Buffer) Used(end uint64) {
	keep := max(end, Spare)
	if b.most > keep+Spare {
		b.Release(keep)
	}
}

// Most is up to where the buffer has memory, and Release takes it away from there on.
func (b *Buffer) Most() uint64 { return b.most }

// Release see Most.
func (b *Buffer) Release(from uint64) {
	if release(b.file, from, b.most) {
		b.most = min(b.most, from)
	}
}

// Close unmaps the buffer and removes its file.
func (b *Buffer) Close() {
	if b.Mem != nil {
		unmap(b.Mem)
		b.Mem = nil
		os.Remove(b.file.Name())
		b.file.Close()
	}
}
