package resync

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
)

// Tail names the registers of one volume that a copy has written after a fork.
type Tail struct {
	entries map[entryKey]FileID // what each held at the fork; 0: nothing
	inodes  map[FileID]*touched
}

type entryKey struct {
	dir  FileID
	name string
}

// touched is an inode that a tail has changed.
type touched struct {
	created bool
	spans   []span // of its content
	merged  int    // how many spans the last merge has left
}

// span is a range of whole blocks, in bytes.
type span struct{ from, to int64 }

// mostTouched bounds the entries, inodes and spans of a tail, and so its memory to some 100 MiB.
const mostTouched = 1 << 19

// ErrLongTail says that a tail touches too much to be undone: a walk has to find the differences.
var ErrLongTail = errors.New("the operations affect too many files")

// ReadTails reads the records from..to of a journal. It returns the tail of each volume.
func ReadTails(j *journal.Journal, from, to uint64, volumes int) ([]Tail, error) {
	r, err := j.Read(from)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	tails, buf, size := make([]Tail, volumes), make([]byte, 1<<20), 0
	for rest := buf[:0]; from <= to; from++ {
		if len(rest) == 0 {
			if rest, err = r.Next(buf); err != nil {
				return nil, err
			}
		}
		var op replication.Op
		h, err := replication.Parse(rest, &op)
		if err != nil {
			return nil, fmt.Errorf("record %d: %w", from, err)
		}
		if op.Volume == 0 || int(op.Volume) > volumes {
			return nil, fmt.Errorf("record %d refers to volume %d, but the service has only %d", from, op.Volume, volumes)
		}
		if size += tails[op.Volume-1].note(&op); size > mostTouched {
			return nil, ErrLongTail
		}
		rest = rest[h.Len:]
	}
	return tails, nil
}

// Changes says whether the tail has changed anything.
func (t Tail) Changes() bool { return len(t.inodes) > 0 }

// note takes the next operation, and says by how many items the tail has grown.
func (t *Tail) note(op *replication.Op) int {
	if op.Kind == replication.Mark {
		return 0
	}
	if t.inodes == nil {
		t.entries, t.inodes = map[entryKey]FileID{}, map[FileID]*touched{}
	}
	before := len(t.entries) + len(t.inodes)
	n := t.inode(op.ID)
	before += len(n.spans)
	switch op.Kind {
	case replication.Create:
		n.created = true
		t.noteEntry(op.Parent, op.Name, 0)
	case replication.Link:
		t.noteEntry(op.Parent, op.Name, 0)
	case replication.Unlink, replication.Rmdir:
		t.noteEntry(op.Parent, op.Name, op.ID)
	case replication.Rename:
		t.noteEntry(op.Parent, op.Name, op.ID)
		t.noteEntry(op.NewParent, op.NewName, op.Before)
	case replication.Write:
		n.add(op.Off, int64(len(op.Data)))
	case replication.Fallocate:
		n.add(op.Off, op.Len)
	case replication.SetAttr:
		if op.Valid&replication.ValidSize != 0 {
			n.add(op.Len, math.MaxInt64)
		}
	}
	return len(t.entries) + len(t.inodes) + len(n.spans) - before
}

func (t *Tail) inode(id FileID) *touched {
	if t.inodes[id] == nil {
		t.inodes[id] = new(touched)
	}
	return t.inodes[id]
}

// noteEntry takes an entry that an operation writes, and what it held before.
func (t *Tail) noteEntry(dir FileID, name string, held FileID) {
	if dir == 0 {
		return
	}
	t.inode(dir)
	if held != 0 {
		t.inode(held)
	}
	if _, known := t.entries[entryKey{dir, name}]; !known {
		t.entries[entryKey{dir, name}] = held
	}
}

// add notes that length bytes from off on were changed.
func (n *touched) add(off, length int64) {
	if n.created {
		return
	}
	s := span{off / blockSize * blockSize, math.MaxInt64}
	if length < math.MaxInt64-blockSize-off {
		s.to = (off + length + blockSize - 1) / blockSize * blockSize
	}
	if n.spans = append(n.spans, s); len(n.spans) > 2*n.merged {
		n.merge()
	}
}

// merge sorts the spans, and joins those that meet.
func (n *touched) merge() {
	slices.SortFunc(n.spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	out := n.spans[:0]
	for _, s := range n.spans {
		if k := len(out) - 1; k >= 0 && s.from <= out[k].to {
			out[k].to = max(out[k].to, s.to)
		} else {
			out = append(out, s)
		}
	}
	n.spans, n.merged = out, len(out)
}
