package archive

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/delta"
)

// sumOf returns the checksum of a block, which is 0 only for zeros. A repair finds blocks by their checksum alone,
// so users must not be able to make a block that has the checksum of another.
func sumOf(block []byte) uint64 {
	if delta.IsZero(block) {
		return 0
	}
	sum := sha256.Sum256(block)
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}

// chunkBlocks is how many checksums one record of bucketSums holds.
const chunkBlocks = 64

func chunkKey(b delta.Block) []byte {
	return binary.BigEndian.AppendUint64(number(b.Content), uint64(b.No/chunkBlocks))
}

// summedBlock is a block that is not all zeros. File is the delta file that holds it, or 0 for a content file.
type summedBlock struct {
	File uint64
	delta.Block
	Sum uint64
}

// eachSum calls fn for the nonzero blocks of the content files from first up to end, until fn returns false.
func (m *mirror) eachSum(first, end delta.Block, fn func(summedBlock) bool) error {
	return m.scan(bucketSums, nil, chunkKey(first), func(k, v []byte) bool {
		b := delta.Block{Content: binary.BigEndian.Uint64(k), No: int64(binary.BigEndian.Uint64(k[8:])) * chunkBlocks}
		for ; len(v) > 0 && compareBlocks(b, end) < 0; b.No, v = b.No+1, v[8:] {
			if sum := binary.BigEndian.Uint64(v); sum != 0 && compareBlocks(b, first) >= 0 && !fn(summedBlock{0, b, sum}) {
				return false
			}
		}
		return compareBlocks(b, end) < 0
	})
}

// pageBlocks is how many blocks a scrub or a repair handles at once.
const pageBlocks = 512

// page returns the next nonzero blocks of all contents, and advances at.
func (m *mirror) page(at *delta.Block) (out []summedBlock, err error) {
	err = m.eachSum(*at, delta.Block{Content: 1 << 63}, func(b summedBlock) bool {
		out, *at = append(out, b), delta.Block{Content: b.Content, No: b.No + 1}
		return len(out) < pageBlocks
	})
	return out, err
}

func (m *mirror) sums(first delta.Block, count int) ([]uint64, error) {
	out := make([]uint64, count)
	return out, m.eachSum(first, delta.Block{Content: first.Content, No: first.No + int64(count)}, func(b summedBlock) bool {
		out[b.No-first.No] = b.Sum
		return true
	})
}

// setSum adds the checksum of a block to a batch for bucketSums.
func (b batch) setSum(t table, at delta.Block, sum uint64) error {
	key := chunkKey(at)
	chunk, ok := b[string(key)]
	if !ok {
		old, err := t.get(key)
		if err != nil {
			return err
		}
		chunk = append(chunk, old.value...)
	}
	end := int(at.No%chunkBlocks+1) * 8
	chunk = append(chunk, make([]byte, max(end-len(chunk), 0))...)
	binary.BigEndian.PutUint64(chunk[end-8:], sum)
	b.add(key, chunk)
	return nil
}

// putSums stores the checksums of the pending blocks, and deletes those of expired contents. mu is held.
func (a *Archive) putSums(t table) error {
	changes := batch{}
	for _, content := range a.pending.Contents() {
		for no, slot := range a.pending.Slots(content) {
			var sum uint64
			if slot != delta.Zeros {
				sum = sumOf(a.pending.block(slot))
			}
			if err := changes.setSum(t, delta.Block{Content: content, No: no}, sum); err != nil {
				return err
			}
		}
	}
	for content := range a.expired {
		if err := changes.deleteRange(t, content, content+1); err != nil {
			return err
		}
	}
	return changes.store(t)
}

// isDamage tells lost data from a failure that may pass, such as a lack of file descriptors.
func isDamage(err error) bool {
	return errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) ||
		errors.Is(err, unix.EIO) || errors.Is(err, unix.EBADMSG) || errors.Is(err, unix.EUCLEAN)
}

func (m *mirror) Read(first delta.Block, buf []byte) error {
	f, err := m.open(first.Content)
	if err == nil {
		defer f.Close()
		_, err = m.readVerified(f, first, buf)
	}
	return err
}

// readVerified reads from a content file, which is nil if it is missing. It returns the checksums that the blocks should have,
// also with errDamaged. The undamaged blocks in buf are then valid.
func (m *mirror) readVerified(f *os.File, first delta.Block, buf []byte) ([]uint64, error) {
	legacy := m.legacy.Load()
	sums, err := m.sums(first, len(buf)/delta.BlockSize)
	if err != nil {
		return nil, err
	}
	unreadable := readBlocks(f, first, buf)
	for i, sum := range sums {
		at, block := delta.Block{Content: first.Content, No: first.No + int64(i)}, buf[i*delta.BlockSize:][:delta.BlockSize]
		if unreadable != nil { // a bad sector fails the whole read
			if err := readBlocks(f, at, block); err != nil && (!isDamage(err) || legacy.has(at)) {
				return nil, err
			}
		}
		switch {
		case legacy.has(at):
			sums[i] = sumOf(block)
		case sum == 0:
			clear(block)
		case sumOf(block) != sum:
			err = fmt.Errorf("%s: %w at offset %d", m.path(at.Content), errDamaged, at.No*delta.BlockSize)
			m.damage.addBlock(summedBlock{0, at, sum}, err)
		}
	}
	return sums, err
}

// Extents goes by the checksums, because a content file that has lost data would report a hole.
func (m *mirror) Extents(content uint64, within delta.Extent) (out []delta.Extent, err error) {
	if m.legacy.Load().has(delta.Block{Content: content, No: within.To}) {
		return m.dataExtents(content, within)
	}
	err = m.eachSum(delta.Block{Content: content, No: within.From}, delta.Block{Content: content, No: within.To}, func(b summedBlock) bool {
		if n := len(out); n > 0 && out[n-1].To == b.No {
			out[n-1].To++
		} else {
			out = append(out, delta.Extent{From: b.No, To: b.No + 1})
		}
		return true
	})
	return out, err
}

func repairKey(file, sum uint64) []byte { return binary.BigEndian.AppendUint64(number(file), sum) }

// oldBlock returns block i of a frame, of which readFrame has returned raw. Delta files never change, so repaired blocks are in meta.
func (m *mirror) oldBlock(path string, f frame, raw []byte, i int) (block []byte, err error) {
	if len(raw) >= (i+1)*delta.BlockSize {
		if block = raw[i*delta.BlockSize:][:delta.BlockSize]; f.sums == nil || sumOf(block) == f.sums[i] {
			return block, nil
		}
	}
	damaged := fmt.Errorf("%s: %w after offset %d", path, errDamaged, f.off)
	lost := summedBlock{File: f.file} // without a checksum, only a copy of another archive repairs it
	if f.sums != nil {
		lost.Sum = f.sums[i]
	}
	if block, err = m.get(bucketRepairs, repairKey(f.file, lost.Sum)); block != nil || err != nil {
		return block, err
	}
	m.damage.addBlock(lost, damaged)
	return nil, damaged
}
