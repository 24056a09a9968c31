package patch

import (
	"context"
	"errors"
	"io"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

// Compare returns each volume of a restore point, like FromSnapshot. It finds the differences by reading both states completely,
// so the archive need not know the present one (R3).
func Compare(ctx context.Context, s delta.State, trees []*tree.Tree, progress func()) ([]Past, error) {
	var out []Past
	for i := range len(trees) + 1 {
		if root, err := s.Inode(delta.Root(uint8(i + 1))); err != nil {
			return nil, err
		} else if (root != nil) != (i < len(trees)) {
			return nil, errOtherVolumes
		}
	}
	for i, t := range trees {
		c := comparer{snapshot: &snapshot{state: s, volume: uint8(i + 1), changes: map[ID]Change{}}, tree: t, seen: map[ID]bool{},
			step: func() error { progress(); return ctx.Err() }, want: make([]byte, writeSize), have: make([]byte, writeSize)}
		if err := c.visit(replication.RootID); err != nil {
			return nil, err
		}
		t.IDs(func(id ID) bool {
			if !c.seen[id] {
				c.changes[id] = Change{ID: id}
			}
			return true
		})
		out = append(out, c.snapshot)
	}
	return out, nil
}

type comparer struct {
	*snapshot
	tree       *tree.Tree
	seen       map[ID]bool
	step       func() error
	want, have []byte
}

// visit compares an inode of the restore point, and all below it.
func (c *comparer) visit(id ID) error {
	if c.seen[id] {
		return nil
	}
	c.seen[id] = true
	p, err := pairOf(c.snapshot, c.tree, Change{ID: id})
	if err := errors.Join(err, c.step()); err != nil {
		return err
	}
	differs := !p.kept() || !sameAttributes(&p.want, &p.have)
	switch {
	case p.want.Type == unix.S_IFDIR:
		children, err := c.Entries(id)
		if err != nil {
			return err
		}
		have, err := entries(c.tree, id)
		differs = differs || err != nil || len(have) != len(children) // staging reports a lasting error
		for _, e := range have {
			differs = differs || children[e.Name] != e.ID
		}
		for _, child := range children {
			if err := c.visit(child); err != nil {
				return err
			}
		}
	case p.want.Type == unix.S_IFREG && p.kept():
		if p.Ranges, err = c.content(&p); errors.Is(err, unix.ESTALE) || errors.Is(err, io.EOF) { // the service runs during a plan
			p.Ranges = []Range{{0, p.want.Stat.Size}}
		} else if err != nil {
			return err
		}
	}
	if differs || len(p.Ranges) > 0 {
		c.changes[id] = p.Change
	}
	return nil
}

// content returns the parts of a file that differ. It skips what is a hole in both states.
func (c *comparer) content(p *pair) (out []Range, err error) {
	extents, err := c.Extents(p.ID)
	if err != nil {
		return nil, err
	}
	live, err := c.tree.OpenFile(p.ID)
	if err != nil {
		return nil, err
	}
	defer live.Close()
	size := p.want.Stat.Size
	for off := int64(0); off < size; off += min(writeSize, size-off) {
		next, err := live.Seek(off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			next = size
		} else if err != nil {
			return nil, err
		}
		for len(extents) > 0 && extents[0].Off+extents[0].Len <= off {
			extents = extents[1:]
		}
		if len(extents) > 0 {
			next = min(next, extents[0].Off)
		}
		off = min(max(off, next), size)
		want, have := c.want[:min(writeSize, size-off)], c.have[:min(writeSize, size-off)]
		if err := errors.Join(c.ReadAt(p.ID, want, off), c.step()); err != nil {
			return nil, err
		}
		if err := readLive(live, p.have.Stat.Size, have, off); err != nil {
			return nil, err
		}
		for _, d := range differing(want, have) {
			out = append(out, Range{off + d.Off, d.Len})
		}
	}
	return out, nil
}
