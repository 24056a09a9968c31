package archive

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// A delta file holds zstd frames of old blocks, a compressed index, and a footer. The footer has the length of the
// index (8 bytes, little endian), its CRC-32C (4 bytes) and footerMagic. Each frame has its own checksum.
// The index ends with the checksum of each block, unless an older version has written it.
const (
	frameBlocks = 32
	footerMagic = "HRw1"
	footerSize  = 16
	maxIndex    = 256 << 20
)

// errDamaged marks a file whose content is invalid, as opposed to one that cannot be read at the moment.
var errDamaged = errors.New("the file is damaged")

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	compressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20)) // the options are valid
		return e
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxIndex), zstd.WithDecoderConcurrency(2)) // the options are valid
		return d
	})
)

// section holds the values that were overwritten between one restore point and the next.
type section struct {
	inodes  []oldInode
	entries []oldEntry
	blocks  []oldBlock
}

type oldInode struct {
	delta.Ref
	was *delta.Inode
}

type oldEntry struct {
	delta.Name
	was replication.FileID
}

type oldBlock struct {
	delta.Block
	slot delta.Slot // in a file: 1 + its number among the file's blocks
	sum  uint64     // only before it is written, and if it is known
}

func (s *section) empty() bool { return len(s.inodes)+len(s.entries)+len(s.blocks) == 0 }

// frame locates compressed blocks.
type frame struct {
	file     uint64
	off, len int64
	sums     []uint64 // of its blocks; nil in a file of an older version
}

// index describes a delta file.
type index struct {
	nextContent uint64 // the mirror uses no content from this number on
	frames      []frame
	sections    []section
}

func compareBlocks(a, b delta.Block) int {
	return cmp.Or(cmp.Compare(a.Content, b.Content), cmp.Compare(a.No, b.No))
}

// writeDelta writes a delta file and syncs it. data returns the block in a slot of the given sections.
func writeDelta(path string, no, nextContent uint64, sections []section, data func(delta.Slot) []byte) (x *index, size int64, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	x = &index{nextContent: nextContent, sections: slices.Clone(sections)}
	var stored []*oldBlock
	for i := range x.sections {
		s := &x.sections[i]
		s.blocks = slices.SortedFunc(slices.Values(s.blocks), func(a, b oldBlock) int { return compareBlocks(a.Block, b.Block) })
		for j := range s.blocks {
			if s.blocks[j].slot != delta.Zeros {
				stored = append(stored, &s.blocks[j])
			}
		}
	}
	// Versions of the same block compress well together.
	slices.SortStableFunc(stored, func(a, b *oldBlock) int { return compareBlocks(a.Block, b.Block) })
	var raw, out []byte
	for blocks := range slices.Chunk(stored, frameBlocks) {
		raw = raw[:0]
		sums := make([]uint64, len(blocks))
		for i, b := range blocks {
			if sums[i] = b.sum; b.sum == 0 {
				sums[i] = sumOf(data(b.slot))
			}
			raw = append(raw, data(b.slot)...)
			b.slot = delta.Slot(1 + len(x.frames)*frameBlocks + i)
		}
		before := len(out)
		out = compressor().EncodeAll(raw, out)
		x.frames = append(x.frames, frame{no, size, int64(len(out) - before), sums})
		size += int64(len(out) - before)
		if len(out) >= writePiece {
			if _, err := f.Write(out); err != nil {
				return nil, 0, err
			}
			if err := writeBack(f); err != nil {
				return nil, 0, err
			}
			out = out[:0]
		}
	}
	packed := compressor().EncodeAll(x.encode(no), nil)
	out = binary.LittleEndian.AppendUint64(append(out, packed...), uint64(len(packed)))
	out = append(binary.LittleEndian.AppendUint32(out, crc32.Checksum(packed, castagnoli)), footerMagic...)
	if _, err := f.Write(out); err != nil {
		return nil, 0, err
	}
	return x, size + int64(len(packed)) + footerSize, f.Sync()
}

func (x *index) encode(no uint64) []byte {
	var e encoder
	e.uint(no)
	e.uint(x.nextContent)
	e.count(len(x.frames))
	for _, f := range x.frames {
		e.int(f.len)
	}
	e.count(len(x.sections))
	for _, s := range x.sections {
		e.count(len(s.inodes))
		for _, o := range s.inodes {
			e.ref(o.Ref)
			e.inode(o.was)
		}
		e.count(len(s.entries))
		for _, o := range s.entries {
			e.ref(o.Dir)
			e.string(o.Name.Name)
			e.uint(uint64(o.was))
		}
		e.count(len(s.blocks))
		var last oldBlock
		for _, o := range s.blocks {
			e.uint(o.Content - last.Content)
			e.int(o.No - last.No)
			e.int(int64(o.slot - last.slot))
			last = o
		}
	}
	for _, f := range x.frames {
		for _, sum := range f.sums {
			e = binary.BigEndian.AppendUint64(e, sum)
		}
	}
	return e
}

// readIndex reads and verifies the index of a delta file.
func readIndex(path string, no uint64) (*index, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	damaged := func(what string) (*index, error) { return nil, fmt.Errorf("%s: %w (%s)", path, errDamaged, what) }
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	var footer [footerSize]byte
	if size < footerSize {
		return damaged("it is truncated")
	}
	if _, err := f.ReadAt(footer[:], size-footerSize); err != nil {
		return nil, err
	}
	length := binary.LittleEndian.Uint64(footer[:])
	if string(footer[12:]) != footerMagic || length > uint64(min(size-footerSize, maxIndex)) {
		return damaged("invalid footer")
	}
	packed := make([]byte, length)
	if _, err := f.ReadAt(packed, size-footerSize-int64(length)); err != nil {
		return nil, err
	}
	if crc32.Checksum(packed, castagnoli) != binary.LittleEndian.Uint32(footer[8:]) {
		return damaged("checksum mismatch in the index")
	}
	raw, err := decompressor().DecodeAll(packed, nil)
	d := decoder{raw, err}
	if d.uint() != no {
		return damaged("it has another file's index")
	}
	x := d.index(no)
	if d.err != nil {
		return damaged(d.err.Error())
	}
	return x, nil
}

func (d *decoder) index(no uint64) *index {
	x := &index{nextContent: d.uint()}
	var off int64
	for range d.count() {
		f := frame{no, off, d.int(), nil}
		if f.len <= 0 || f.len > 2*frameBlocks*delta.BlockSize {
			d.err = errEncoding
		}
		x.frames, off = append(x.frames, f), off+f.len
	}
	x.sections = make([]section, d.count())
	for i := range x.sections {
		s := &x.sections[i]
		for range d.count() {
			s.inodes = append(s.inodes, oldInode{d.ref(), d.inode()})
		}
		for range d.count() {
			s.entries = append(s.entries, oldEntry{delta.Name{Dir: d.ref(), Name: d.string()}, replication.FileID(d.uint())})
		}
		s.blocks = make([]oldBlock, d.count())
		var o oldBlock
		for j := range s.blocks {
			o.Content += d.uint()
			o.No += d.int()
			if o.slot += delta.Slot(d.int()); o.slot > delta.Slot(len(x.frames)*frameBlocks) {
				d.err = errEncoding
			}
			s.blocks[j] = o
		}
	}
	for i := 0; i < len(x.frames) && len(d.b) >= 8; i++ {
		sums := make([]uint64, min(len(d.b)/8, frameBlocks))
		for j := range sums {
			sums[j], d.b = binary.BigEndian.Uint64(d.b), d.b[8:]
		}
		x.frames[i].sums = sums
	}
	return x
}

// readFrame reads and verifies the blocks of a frame. If they have checksums of their own, it also returns those of a damaged frame.
func readFrame(path string, at frame) ([]byte, error) {
	f, err := openPlain(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	packed := make([]byte, at.len)
	if _, err := f.ReadAt(packed, at.off); err != nil && err != io.EOF {
		return nil, err
	}
	raw, err := decompressor().DecodeAll(packed, make([]byte, 0, frameBlocks*delta.BlockSize))
	if err != nil {
		if at.sums == nil {
			raw = nil
		}
		return raw, fmt.Errorf("%s: %w at offset %d (%w)", path, errDamaged, at.off, err)
	}
	return raw, nil
}

// LoadCodecs creates the shared compressor and decompressor now. A test calls it before it enters a testing/synctest
// bubble, because their channels could not be used outside the bubble that created them.
func LoadCodecs() {
	compressor().EncodeAll([]byte{0}, nil)
	decompressor()
}
