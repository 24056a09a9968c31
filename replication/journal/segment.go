package journal

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hanode/hanode/replication/journal/disk"
)

func join(dir, name string) string { return filepath.Join(dir, name) }

const (
	segSuffix = ".seg"
	nextName  = "next.tmp"
	// zeroStep is how much of a new segment is filled with zeros at a time. One append and the next sync wait for that.
	zeroStep = 4 << 20
	// zeroPiece is how much is written at once: the page cache keeps that together, and an append of a few KiB into a large piece costs many times as much.
	zeroPiece = 16 << 10
)

func segName(no uint64) string { return fmt.Sprintf("%016x%s", no, segSuffix) }

// segNo is the number in a segment's name.
func segNo(name string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, segSuffix)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	no, err := strconv.ParseUint(hex, 16, 64)
	return no, err == nil && no > 0
}

// Run makes segments ahead of their use until ctx ends, so that Append never waits for one. Without it, Append makes them itself.
// A disk that has no room is asked again when a segment is released.
func (j *Journal) Run(ctx context.Context) error {
	for {
		for j.wantsSpare() {
			if _, err := j.make(true); err != nil {
				break // Append meets the same error when it needs the segment, and tells it
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-j.need:
		}
	}
}

func (j *Journal) wantsSpare() bool {
	headroom := j.headroom()
	j.mu.Lock()
	defer j.mu.Unlock()
	want := 1
	if j.lim.Size >= 8*j.lim.Segment {
		want = 2
	}
	return len(j.spares) < want && j.broken == nil && j.mayMake(headroom)
}

// take returns a segment for use.
func (j *Journal) take() (*segment, error) {
	j.mu.Lock()
	var s *segment
	for {
		if len(j.spares) > 0 {
			s, j.spares = j.spares[0], j.spares[1:]
		} else if j.making { // Run is about to have one
			j.cond.Wait()
			continue
		}
		break
	}
	j.mu.Unlock()
	j.wake()
	if s != nil {
		return s, nil
	}
	return j.make(false)
}

func (j *Journal) wake() {
	select {
	case j.need <- struct{}{}:
	default:
	}
}

// make makes a segment, as a spare or for use: from a released file if there is one, else from new room.
func (j *Journal) make(spare bool) (*segment, error) {
	j.mu.Lock()
	for j.making {
		j.cond.Wait()
	}
	if !spare && len(j.spares) > 0 { // Run was quicker, and segments are used in the order of their numbers
		defer j.mu.Unlock()
		s := j.spares[0]
		j.spares = j.spares[1:]
		return s, nil
	}
	j.making = true
	s := &segment{no: j.nextNo, size: j.lim.Segment}
	j.nextNo++
	var old *segment
	for i, o := range j.free {
		if o.refs == 0 && o.size == s.size {
			old = o
			j.free = append(j.free[:i:i], j.free[i+1:]...)
			break
		}
	}
	j.mu.Unlock()
	s.path = join(j.dir, segName(s.no))
	err := j.makeFile(s, old)
	if err != nil {
		if s.f != nil {
			s.f.Close()
		}
		_ = j.fs.Remove(join(j.dir, nextName)) // if it stays, Open removes it
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.making = false
	j.cond.Broadcast()
	if err != nil {
		return nil, err
	}
	if spare {
		j.spares = append(j.spares, s)
	}
	return s, nil
}

func (j *Journal) makeFile(s, old *segment) (err error) {
	var salt [8]byte
	if _, err = rand.Read(salt[:]); err != nil {
		return err
	}
	s.salt = binary.LittleEndian.Uint64(salt[:])
	tmp := join(j.dir, nextName)
	if old != nil {
		if s.f = old.f; s.f == nil {
			s.f, err = j.fs.Open(old.path)
		}
		if err == nil {
			err = j.fs.Rename(old.path, tmp)
		}
		if err == nil {
			err = j.fs.SyncDir(j.dir)
		}
		if err == nil {
			s.filled, err = old.filled, warm(s.f, old.filled)
		}
	} else {
		if s.f, err = j.fs.Create(tmp); err == nil {
			err = s.f.Allocate(s.size)
		}
	}
	if err != nil {
		return err
	}
	h := segHead{no: s.no, salt: s.salt, size: s.size, cluster: j.lim.Cluster, service: j.lim.Service}
	if err = s.f.WriteVec([][]byte{h.encode()}, 0); err != nil {
		return err
	}
	return takePlace(j.fs, s.f, j.dir, nextName, segName(s.no))
}

// fill writes zeros through the end of the step that contains the byte before upto, unless that part of the file was written earlier.
// Only the first sync in each step then has metadata to write. Zeros that records replace before a sync never reach the disk.
func (s *segment) fill(upto int64) error {
	if upto <= s.filled {
		return nil
	}
	end := min((upto+zeroStep-1)/zeroStep*zeroStep, s.size)
	for off := max(s.filled, s.end); off < end; {
		n := min(zeroPiece-off%zeroPiece, end-off)
		if err := s.f.WriteVec([][]byte{zeros[:n]}, off); err != nil {
			return err
		}
		off += n
	}
	s.filled = end
	return nil
}

var zeros [zeroPiece]byte

// padding returns the zeros that complete the last block of a write, unless an earlier write has begun that block. The kernel must read a block that is not
// in its cache before it can change a part of it, and a segment that has been idle may have left the cache. Nothing after the last frame has a meaning.
func padding(off, length int64) []byte {
	used := (off + length) % headSize
	if used == 0 || used > length {
		return nil
	}
	return zeros[used:headSize]
}

// warm reads a file that is used again, so that writing a part of a page need not wait for the page.
func warm(f disk.File, size int64) error {
	b := make([]byte, min(1<<20, size))
	for off := int64(0); off < size; off += int64(len(b)) {
		if _, err := f.ReadAt(b, off); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	return nil
}

// Release lets segments go whose records are all at or before upto and the checkpoint before the last one, oldest first, as long as the journal is larger than Limits.Size,
// or the disk had no room for another one. See also Keep and LeaveFree.
func (j *Journal) Release(upto uint64) error {
	j.ckmu.Lock()
	defer j.ckmu.Unlock()
	excess := max(-j.headroom(), 0)
	for {
		j.mu.Lock()
		if j.broken != nil {
			defer j.mu.Unlock()
			return j.broken
		}
		s, shrink := j.segs[0], excess > 0 && len(j.segs) > 2
		if int64(len(j.segs))*j.lim.Segment <= j.lim.Max+j.keep.bytes {
			j.more = 0
		}
		if len(j.segs) < 2 || int64(len(j.segs)+len(j.spares))*j.lim.Segment <= j.lim.Size && !j.tight && !shrink || j.segs[1].base.Seq > min(upto, j.slots.before) || j.syncing && s.dirty {
			j.keep.bytes = min(j.keep.bytes, j.oversize())
			j.mu.Unlock()
			return nil
		}
		if !shrink && j.keepsOldest() {
			j.keep.bytes = j.oversize()
			j.mu.Unlock()
			return nil
		}
		j.segs, j.tight = j.segs[1:], false
		again := len(j.free) == 0 && s.refs == 0 && !j.syncing
		if again {
			j.free = append(j.free, s)
		}
		j.mu.Unlock()
		if !again {
			excess -= s.size
			if err := j.remove(s); err != nil {
				return fmt.Errorf("cannot release a journal segment: %w", err)
			}
		}
		j.wake()
	}
}

// remove drops a segment that is in no list any more, durably.
func (j *Journal) remove(s *segment) error {
	err := j.fs.Remove(s.path)
	if err == nil {
		err = j.fs.SyncDir(j.dir)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.syncing { // the sync may be about to use the file
		j.cond.Wait()
	}
	s.dropped = true
	s.letGo()
	return err
}
