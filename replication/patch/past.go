package patch

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/tree"
)

// Past is one volume at a restore point.
type Past interface {
	// Changes lists every inode whose attributes, content or entries may differ from the present, including those that exist in only one of the two states.
	Changes() ([]Change, error)
	// Inode returns false for an inode that did not exist or had no name.
	Inode(ID) (tree.Item, bool, error)
	Entries(dir ID) (map[string]ID, error)
	// Extents covers all bytes of a file that are not zero.
	Extents(ID) ([]Range, error)
	// ReadAt fills b, which does not reach beyond the end of the file.
	ReadAt(id ID, b []byte, off int64) error
}

// Change is an inode that may differ.
type Change struct {
	ID     ID
	Whole  bool    // nothing of its present content can be used
	Ranges []Range // otherwise, the parts of it that may differ
}

// Range is a part of a file.
type Range struct{ Off, Len int64 }

// pair is a changed inode in both states.
type pair struct {
	Change
	want, have     tree.Item
	wanted, exists bool
}

// kept reports whether the present inode can be made into the wanted one. A fork may have given one ID to two kinds of files.
func (p *pair) kept() bool { return p.wanted && p.exists && p.want.SameKind(&p.have) }

// ranges returns the parts of the wanted content that must be read.
func (p *pair) ranges(past Past) (out []Range, err error) {
	if !p.wanted || p.want.Type != unix.S_IFREG {
		return nil, nil
	}
	all := p.Ranges
	if p.Whole || !p.kept() {
		if all, err = past.Extents(p.ID); err != nil {
			return nil, err
		}
	}
	for _, r := range all {
		if r.Len = min(r.Len, p.want.Stat.Size-r.Off); r.Len > 0 {
			out = append(out, r)
		}
	}
	return out, nil
}

func pairOf(past Past, t *tree.Tree, c Change) (p pair, err error) {
	p.Change = c
	if p.want, p.wanted, err = past.Inode(c.ID); err != nil {
		return p, err
	}
	p.have, err = t.Inode(c.ID)
	if errors.Is(err, unix.ESTALE) || errors.Is(err, unix.ENOENT) {
		return p, nil
	}
	p.exists = err == nil && p.have.Stat.Nlink > 0
	return p, err
}

// Estimate is the most that a rewind would do now. Directories are not counted as files.
type Estimate struct {
	Changed   int64   `json:"changed"`   // files that get their earlier content or attributes
	Recreated int64   `json:"recreated"` // files that were deleted since the restore point
	Removed   int64   `json:"removed"`   // files that were created since then
	Bytes     int64   `json:"bytes"`     // of content to write
	Space     []int64 `json:"space"`     // bytes that each volume needs until the rewind has finished
	InPlace   []int64 `json:"in_place"`  // the same for a rewind in place
}

// inodeSpace is what an inode is counted for, in the patch and in a directory.
const inodeSpace = 4096

// Plan estimates a rewind, and reads all that it needs from the archive. Damage therefore shows while the service still runs.
func Plan(ctx context.Context, trees []*tree.Tree, past []Past) (Estimate, error) {
	e := Estimate{Space: make([]int64, len(trees)), InPlace: make([]int64, len(trees))}
	buf := make([]byte, writeSize)
	for i, t := range trees {
		if err := checkNameFree(t); err != nil {
			return e, err
		}
		changes, err := past[i].Changes()
		if err != nil {
			return e, err
		}
		var growth int64
		for _, c := range changes {
			p, err := pairOf(past[i], t, c)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return e, err
			}
			ranges, err := p.ranges(past[i])
			if err == nil {
				err = p.verify(ctx, past[i], ranges, buf)
			}
			if err != nil {
				return e, err
			}
			e.add(i, &p, ranges)
			growth += e.addInPlace(i, &p, ranges)
		}
		e.InPlace[i] += max(growth, 0)
	}
	return e, nil
}

func (e *Estimate) add(volume int, p *pair, ranges []Range) {
	var n int64
	for _, r := range ranges {
		n += r.Len
	}
	e.Bytes += n
	e.Space[0] += inodeSpace
	if p.kept() {
		e.Space[0] += n
		e.Space[volume] += p.growth(n)
		if p.want.Type != unix.S_IFDIR && (n > 0 || p.Whole && p.want.Type == unix.S_IFREG || !sameAttributes(&p.want, &p.have)) {
			e.Changed++
		}
		return
	}
	e.Space[volume] += n
	if p.wanted && p.want.Type != unix.S_IFDIR {
		e.Recreated++
	}
	if p.exists && p.have.Type != unix.S_IFDIR {
		e.Removed++
	}
}

// growth bounds by how much a file's disk usage grows if so many bytes are written to it.
func (p *pair) growth(written int64) int64 {
	if !p.kept() {
		return wholeBlocks(written)
	}
	allocated := min(wholeBlocks(p.have.Stat.Size), p.have.Stat.Blocks*512)
	return wholeBlocks(max(0, min(written, p.want.Stat.Size-allocated)))
}

// verify reads what staging will read of an inode.
func (p *pair) verify(ctx context.Context, past Past, ranges []Range, buf []byte) (err error) {
	if p.wanted && p.want.Type == unix.S_IFDIR {
		_, err = past.Entries(p.ID)
	}
	for _, r := range ranges {
		for off, end := r.Off, r.Off+r.Len; off < end && err == nil; off += int64(len(buf)) {
			err = errors.Join(past.ReadAt(p.ID, buf[:min(int64(len(buf)), end-off)], off), ctx.Err())
		}
	}
	return err
}
