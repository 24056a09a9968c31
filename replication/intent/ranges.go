// Package intent limits the resync after a power failure to the file content that was being written.
//
// A replica applies an operation as soon as its record is in the journal's page cache. After a power failure, its files can therefore contain writes that
// its journal has lost. The write-intent log (Log) lists the ranges in which that is possible. The journals name all other changes, and Changes is the
// union that a resync has to compare. See "Recovery after a power failure" in docs/internals/replication.md.
//
// Only file content is tracked. A resync always compares all names and attributes, and copies a missing file completely.
package intent

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"

	"github.com/hanode/hanode/replication"
)

// Range is the bytes from From up to, but not including, To in each file of a volume whose ID is between First and Last.
type Range struct {
	Volume      uint8
	First, Last replication.FileID
	From, To    int64
}

const (
	endOfFile = math.MaxInt64
	blockSize = 4096
	rangeSize = 33 // encoded
)

// Of returns the content that an operation can change, in whole blocks. Bytes beyond the end of a file count as zeros, so a file that only grows
// does not change.
func Of(op *replication.Op) (r Range, changes bool) {
	from, length := op.Off, op.Len
	switch {
	case op.Kind == replication.Write:
		length = max(op.Len, int64(len(op.Data))) // see journal.Reader.AcceptOutlines
	case op.Kind == replication.Fallocate:
	case op.Kind == replication.SetAttr && op.Valid&replication.ValidSize != 0:
		from, length = op.Len, endOfFile
	default:
		return r, false
	}
	r = Range{op.Volume, op.ID, op.ID, from, from + min(length, endOfFile-from)}
	return r.aligned(blockSize), from >= 0 && r.From < r.To
}

// aligned extends the bytes of r to multiples of size.
func (r Range) aligned(size int64) Range {
	r.From -= r.From % size
	if rest := r.To % size; rest != 0 {
		r.To += min(size-rest, endOfFile-r.To)
	}
	return r
}

func (r *Range) hasFile(volume uint8, id replication.FileID) bool {
	return r.First <= id && id <= r.Last && r.Volume == volume
}

func (r *Range) contains(o *Range) bool {
	return r.From <= o.From && o.To <= r.To && r.First <= o.First && o.Last <= r.Last && r.Volume == o.Volume
}

func (r *Range) append(b []byte) []byte {
	b = append(b, r.Volume)
	for _, v := range [...]uint64{uint64(r.First), uint64(r.Last), uint64(r.From), uint64(r.To)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

func parseRanges(b []byte) (ranges []Range, err error) {
	for le := binary.LittleEndian; len(b) >= rangeSize; b = b[rangeSize:] {
		r := Range{b[0], replication.FileID(le.Uint64(b[1:])), replication.FileID(le.Uint64(b[9:])), int64(le.Uint64(b[17:])), int64(le.Uint64(b[25:]))}
		if r.First > r.Last || r.From < 0 || r.From >= r.To || r != r.aligned(blockSize) {
			return nil, fmt.Errorf("invalid range %+v", r)
		}
		ranges = append(ranges, r)
	}
	return ranges, nil
}

// merge sorts ranges, and joins those of the same files that overlap or touch.
func merge(ranges []Range) []Range {
	slices.SortFunc(ranges, func(a, b Range) int {
		return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last), cmp.Compare(a.From, b.From))
	})
	out := ranges[:0]
	for _, r := range ranges {
		if n := len(out) - 1; n >= 0 && out[n].Volume == r.Volume && out[n].First == r.First && out[n].Last == r.Last && r.From <= out[n].To {
			out[n].To = max(out[n].To, r.To)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// MaxRanges limits what one replica contributes to Changes, to about 20 MiB of memory.
const MaxRanges = 1 << 19

// Changes is the content in which two replicas may differ. The zero value is empty. It is not safe for concurrent use, except for In after Merge.
type Changes struct {
	// Incomplete means that some operations of the source are not listed. A file whose size, mtime or ctime differs must then be compared completely.
	Incomplete bool

	files  []Range // of one file each
	groups []Range // of several files
	merged int     // len(files) after the last Merge
}

// Add adds ranges.
func (c *Changes) Add(ranges ...Range) {
	for _, r := range ranges {
		if r.First != r.Last {
			c.groups = append(c.groups, r)
		} else if c.files = append(c.files, r); len(c.files) > 2*c.merged+1024 {
			c.Merge()
		}
	}
}

// Include adds all of other.
func (c *Changes) Include(other *Changes) {
	c.Add(other.files...)
	c.Add(other.groups...)
	c.Incomplete = c.Incomplete || other.Incomplete
}

// Merge prepares c for In.
func (c *Changes) Merge() {
	c.files, c.groups = merge(c.files), merge(c.groups)
	c.merged = len(c.files)
}

// Len returns the number of ranges.
func (c *Changes) Len() int { return len(c.files) + len(c.groups) }

// In returns the ranges of one file, in ascending order and without overlap.
func (c *Changes) In(volume uint8, id replication.FileID) (ranges []Range) {
	i := sort.Search(len(c.files), func(i int) bool { r := &c.files[i]; return r.Volume > volume || r.Volume == volume && r.First >= id })
	for ; i < len(c.files) && c.files[i].hasFile(volume, id); i++ {
		ranges = append(ranges, c.files[i])
	}
	for _, r := range c.groups {
		if r.hasFile(volume, id) {
			ranges = append(ranges, Range{volume, id, id, r.From, r.To})
		}
	}
	return merge(ranges)
}

// Send writes c for Receive: one byte for Incomplete, the number of ranges in four bytes, and the ranges.
func (c *Changes) Send(w io.Writer) error {
	b := binary.LittleEndian.AppendUint32([]byte{0}, uint32(c.Len()))
	if c.Incomplete {
		b[0] = 1
	}
	for _, r := range slices.Concat(c.files, c.groups) {
		b = r.append(b)
	}
	_, err := w.Write(b)
	return err
}

// Receive adds the changes of the other replica to c.
func (c *Changes) Receive(r io.Reader) error {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	n := binary.LittleEndian.Uint32(head[1:])
	if head[0] > 1 || n > MaxRanges {
		return errors.New("the list of changed ranges has an invalid header")
	}
	b := make([]byte, n*rangeSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	ranges, err := parseRanges(b)
	c.Add(ranges...)
	c.Incomplete = c.Incomplete || head[0] == 1
	return err
}
