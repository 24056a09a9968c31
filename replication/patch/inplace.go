package patch

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// An in-place patch needs no space for a second copy of the data (R10). Each of its writes is a reference to the restore
// point: Before is the file's ID there, Len is the length, and Data is the SHA-256 of the content.

func reference(write replication.Op, pastID ID) replication.Op {
	sum := sha256.Sum256(write.Data)
	write.Before, write.Len, write.Data = pastID, int64(len(write.Data)), sum[:]
	return write
}

// shrink adds the truncations to an in-place patch, so that the writes can use the space that they free.
func (s *stager) shrink() error {
	if !s.draft.inPlace {
		return nil
	}
	for i := range s.pairs {
		p := &s.pairs[i]
		size, freed := p.shrinkage()
		if freed == 0 {
			continue
		}
		s.growth -= freed
		op := replication.Op{Kind: replication.SetAttr, ID: p.ID, Valid: replication.ValidSize, Len: size}
		if err := s.draft.add(s.volume, op); err != nil {
			return err
		}
	}
	return nil
}

// shrinkage returns the size to which the present file can be truncated, and the least disk space that this frees.
func (p *pair) shrinkage() (size, freed int64) {
	if p.kept() {
		size = p.want.Stat.Size
	}
	if !p.exists || p.have.Type != unix.S_IFREG || p.have.Stat.Size <= size {
		return 0, 0
	}
	return size, max(0, min(p.have.Stat.Blocks*512, wholeBlocks(p.have.Stat.Size))-wholeBlocks(size))
}

func wholeBlocks(bytes int64) int64 { return delta.Blocks(bytes) * delta.BlockSize }

var errOtherContent = errors.New("the restore point in this node's archive does not have the content that the patch refers to")

// writeReferenced copies content from the restore point to a file.
func (a *applier) writeReferenced(ref *replication.Op) error {
	if ref.Len <= 0 || ref.Len > writeSize {
		return fmt.Errorf("%w: it refers to %d bytes", ErrDamaged, ref.Len)
	}
	if a.buf == nil { // the first write; ext4 reports the space of the truncated files only after a sync
		if err := errors.Join(a.flush(), a.Barrier()); err != nil {
			return err
		}
		a.buf = make([]byte, writeSize)
	}
	past, data := snapshot{state: a.source, volume: ref.Volume}, a.buf[:ref.Len]
	if err := past.ReadAt(ref.Before, data, ref.Off); err != nil {
		return fmt.Errorf("cannot read the restore point: %w", err)
	}
	if sum := sha256.Sum256(data); !bytes.Equal(sum[:], ref.Data) {
		return errOtherContent
	}
	return a.do(ref.Volume, replication.Op{Kind: replication.Write, ID: ref.ID, Off: ref.Off, Data: data})
}

// referenceSpace bounds the size of one record of an in-place patch, without names and extended attributes.
var referenceSpace = int64(replication.EncodedLen(&replication.Op{}) + sha256.Size)

// addInPlace returns by how much the file's volume grows, which is negative if it shrinks.
func (e *Estimate) addInPlace(volume int, p *pair, ranges []Range) (growth int64) {
	var written int64
	records := int64(1 + len(xattrs(&p.want)) + len(xattrs(&p.have)))
	for _, r := range ranges {
		written, records = written+r.Len, records+1+r.Len/writeSize
	}
	if !p.kept() || p.have.Stat.Size > p.want.Stat.Size {
		records++ // a name or a truncation
	}
	e.InPlace[0] += records*referenceSpace + int64(len(p.want.Xattrs))
	if !p.kept() && p.want.Type == unix.S_IFDIR {
		e.InPlace[volume] += inodeSpace
	}
	_, freed := p.shrinkage()
	return p.growth(written) - freed
}
