package patch

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// A patch file is a sequence of replication records, numbered from 0, each with its own checksum:
//
//   - A Mark whose data is the header, as little-endian 64-bit numbers.
//   - A Link for each directory entry that differs. Its ID is the inode that the entry must have, or 0 for none.
//   - The operations that restore contents and attributes. They set absolute values, so they can be repeated.
//
// The header of an in-place patch ends with the position of the restore point.
const (
	formatComplete = 1
	formatInPlace  = 2
)

// header describes a patch.
type header struct {
	number  uint64
	attempt cluster.Epoch
	records uint64 // after the header
	files   int64
	bytes   int64
	staging []ID // of each volume; a patch that was copied into other volumes does not match them

	inPlace bool
	source  cluster.Position // the restore point of an in-place patch
}

func (h *header) record() []byte {
	fields := []uint64{formatComplete, h.number, uint64(h.attempt), h.records, uint64(h.files), uint64(h.bytes)}
	for _, id := range h.staging {
		fields = append(fields, uint64(id))
	}
	if h.inPlace {
		fields[0] = formatInPlace
		fields = append(fields, uint64(h.source.Epoch), uint64(h.source.Gen), h.source.Seq)
	}
	var data []byte
	for _, n := range fields {
		data = binary.LittleEndian.AppendUint64(data, n)
	}
	b, _ := replication.AppendRecord(nil, cluster.Position{}, &replication.Op{Kind: replication.Mark, Volume: 1, Data: data}) // 255 volumes fit
	return b
}

// ErrDamaged is the error for a patch file that cannot be read.
var ErrDamaged = errors.New("the patch file is damaged")

func parseHeader(data []byte) (h header, err error) {
	const fixed = 6
	if len(data) < 8*(fixed+1) {
		return h, fmt.Errorf("%w: its header is too short", ErrDamaged)
	}
	field := func(i int) uint64 { return binary.LittleEndian.Uint64(data[8*i:]) }
	if field(0) != formatComplete && field(0) != formatInPlace {
		return h, fmt.Errorf("the patch file has format %d, which this version does not support; upgrade hanode on this node", field(0))
	}
	h = header{number: field(1), attempt: cluster.Epoch(field(2)), records: field(3), files: int64(field(4)), bytes: int64(field(5))}
	end := len(data) / 8
	if h.inPlace = field(0) == formatInPlace; h.inPlace {
		if end -= 3; end <= fixed {
			return h, fmt.Errorf("%w: its header is too short", ErrDamaged)
		}
		h.source = cluster.Position{Epoch: cluster.Epoch(field(end)), Gen: cluster.Generation(field(end + 1)), Seq: field(end + 2)}
	}
	for i := fixed; i < end; i++ {
		h.staging = append(h.staging, ID(field(i)))
	}
	return h, nil
}

// writeSize is how much data one operation carries.
const writeSize = 512 << 10

// draft is a patch file that is being written.
type draft struct {
	header
	w    *writer
	file ID
	off  int64
	buf  []byte
}

func newDraft(w *writer, h header) (*draft, error) {
	file, err := w.create(1, h.staging[0], draftName, fileMode)
	return &draft{header: h, w: w, file: file, off: int64(len(h.record()))}, err
}

func (d *draft) add(volume uint8, op replication.Op) (err error) {
	op.Volume = volume
	d.records++
	if d.buf, err = replication.AppendRecord(d.buf, cluster.Position{Seq: d.records}, &op); err != nil || len(d.buf) < writeSize {
		return err
	}
	return d.write()
}

func (d *draft) write() error {
	for part := range slices.Chunk(d.buf, replication.MaxData) {
		if err := d.w.do(1, replication.Op{Kind: replication.Write, ID: d.file, Off: d.off, Data: part}); err != nil {
			return err
		}
		d.off += int64(len(part))
	}
	d.buf = d.buf[:0]
	return nil
}

// close writes the rest, and then the header.
func (d *draft) close() error {
	if err := d.write(); err != nil {
		return err
	}
	return d.writeHeader()
}

func (d *draft) writeHeader() error {
	return d.w.do(1, replication.Op{Kind: replication.Write, ID: d.file, Data: d.record()})
}

// errEnough ends readPatch without an error.
var errEnough = errors.New("enough")

// readPatch calls fn for each record after the header. The data of op is valid until fn returns. With a nil fn it reads only the header.
func readPatch(t *tree.Tree, file ID, fn func(op *replication.Op) error) (header, error) {
	f, err := t.OpenFile(file)
	if err != nil {
		return header{}, err
	}
	defer f.Close()
	return readRecords(bufio.NewReaderSize(io.NewSectionReader(f, 0, 1<<62), replication.MaxRecord), fn)
}

func readRecords(r *bufio.Reader, fn func(op *replication.Op) error) (header, error) {
	var op replication.Op
	next := func(n uint64) error {
		b, err := r.Peek(replication.HeaderSize)
		var head replication.Head
		if err == nil {
			head, err = replication.ParseHead(b)
		}
		if err == nil {
			b, err = r.Peek(head.Len)
		}
		if err == nil {
			_, err = replication.Parse(b, &op)
		}
		if err == nil && head.Pos.Seq != n {
			err = replication.ErrFormat
		}
		if err != nil {
			return fmt.Errorf("%w at record %d: %w", ErrDamaged, n, err)
		}
		_, err = r.Discard(head.Len)
		return err
	}
	if err := next(0); err != nil {
		return header{}, err
	}
	h, err := parseHeader(op.Data)
	for n := uint64(1); err == nil && fn != nil && n <= h.records; n++ {
		if err = next(n); err == nil {
			err = fn(&op)
		}
	}
	if err == errEnough {
		err = nil
	}
	return h, err
}
