package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal/disk"
)

// A slab is a file "bulk.N" with the data of detached records, one after the other. It has no header: checksums tell whether a record's data is
// still there. The record's own is not enough, because all blocks that end in their CRC-32C have the same one. A stub is a record of kind replication.Detached at the same position, whose data is, in little endian:
//
//	  0  160  the original record up to its data
//	160    4  N
//	164    4  offset in the slab
//	168    4  CRC-32 (IEEE) of the data
//
// The file "replay" holds the mark. It is never synced, and is valid only until the host reboots:
//
//	 0   4  "HRep"
//	 4   4  CRC-32C of bytes 8 to 63
//	 8   8  lineage, as in the file "applied"
//	16   8  the files contain every record up to this one, at least in the page cache
//	24  40  boot ID, padded with zeros
const (
	slabCount = 16
	writeHead = 160
	stubData  = writeHead + 12

	markName  = "replay"
	markMagic = "HRep"
	markSize  = 64
)

type slab struct {
	f     disk.File // nil: the file does not exist
	size  int       // bytes in use
	last  uint64    // the newest record whose data it holds; 0: it is free
	dirty bool
}

// place is where the data of a detached record is.
type place struct{ slab, off int }

func (j *Journal) slabPath(n int) string { return join(j.dir, fmt.Sprintf("bulk.%d", n)) }

func (b *bulk) free(s *slab) {
	if s.size, s.last = 0, 0; b.filling == s {
		b.filling = nil
	}
}

// storeData writes the data of record seq to a slab. It takes the first free one, so that few pages are in use. After an error, such as a full disk, the
// record goes into the segment, whose space is allocated. wmu is held.
func (j *Journal) storeData(seq uint64, data []byte) (at place, ok bool) {
	b := &j.bulk
	j.mu.Lock()
	at.slab = -1
	for i := range b.slabs {
		s := &b.slabs[i]
		if s == b.filling && s.size+len(data) <= j.lim.Bulk.slab || at.slab < 0 && s.last == 0 {
			at = place{i, s.size}
		}
	}
	j.mu.Unlock()
	if at.slab < 0 {
		return at, false
	}
	s := &b.slabs[at.slab]
	if s.f == nil {
		f, err := j.fs.Create(j.slabPath(at.slab))
		if err != nil {
			return at, false
		}
		j.mu.Lock()
		s.f, b.unnamed = f, true
		j.mu.Unlock()
	}
	if s.f.WriteVec([][]byte{data}, int64(at.off)) != nil {
		return at, false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	s.size, s.last, s.dirty = at.off+len(data), seq, true
	b.filling, b.lastStub = s, seq
	return at, true
}

// slabSyncs returns what makes the data of the records after the checkpoint durable. mu is held.
func (j *Journal) slabSyncs() (syncs []func() error) {
	b := &j.bulk
	if b.lastStub <= j.applied {
		return nil
	}
	for i := range b.slabs {
		if s := &b.slabs[i]; s.dirty && s.last > j.applied {
			s.dirty, syncs = false, append(syncs, s.f.Sync)
		}
	}
	if b.unnamed && len(syncs) > 0 {
		b.unnamed, syncs = false, append(syncs, func() error { return j.fs.SyncDir(j.dir) })
	}
	return syncs
}

// DropFreeSlabs removes the files of free slabs, so that the kernel drops their pages instead of writing them.
func (j *Journal) DropFreeSlabs() {
	j.wmu.Lock()
	defer j.wmu.Unlock()
	j.dropFreeSlabs()
}

func (j *Journal) dropFreeSlabs() {
	for i := range j.bulk.slabs {
		s := &j.bulk.slabs[i]
		j.mu.Lock()
		f := s.f
		drop := f != nil && s.last == 0 && !j.syncing && j.broken == nil // a sync may be about to use the file
		if drop {
			s.f = nil
		}
		j.mu.Unlock()
		if drop {
			_ = j.fs.Remove(j.slabPath(i)) // a file that stays is emptied before its next use
			f.Close()
		}
	}
}

// closeSlabs closes the files of the bulk path.
func (j *Journal) closeSlabs() {
	for i := range j.bulk.slabs {
		if s := &j.bulk.slabs[i]; s.f != nil {
			s.f.Close()
			s.f = nil
		}
	}
	if j.mark != nil {
		j.mark.Close()
		j.mark = nil
	}
}

func stubOf(h replication.Head, record []byte, at place) []byte {
	data := append(make([]byte, 0, stubData), record[:writeHead]...)
	data = binary.LittleEndian.AppendUint32(data, uint32(at.slab))
	data = binary.LittleEndian.AppendUint32(data, uint32(at.off))
	data = binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(record[writeHead:]))
	stub, _ := replication.AppendRecord(make([]byte, 0, writeHead+stubData), h.Pos, &replication.Op{Kind: replication.Detached, Volume: h.Volume, Data: data})
	return stub
}

// detached is a decoded stub.
type detached struct {
	head []byte // of the original record
	len  int    // of the original record
	at   place
	sum  uint32
}

func parseStub(stub []byte) (d detached, ok bool) {
	if len(stub) != writeHead+stubData {
		return d, false
	}
	le, data := binary.LittleEndian, stub[writeHead:]
	h, err := replication.ParseHead(data)
	d = detached{head: data[:writeHead], len: h.Len, at: place{int(le.Uint32(data[writeHead:])), int(le.Uint32(data[writeHead+4:]))}}
	d.sum = le.Uint32(data[writeHead+8:])
	return d, err == nil && d.at.slab < slabCount && replication.DataLen(data) == h.Len-writeHead
}

// restore rebuilds the original record in out, which has its length. It reports false if the slab no longer has the data.
func (j *Journal) restore(d detached, out []byte) (bool, error) {
	j.mu.Lock()
	f := j.bulk.slabs[d.at.slab].f
	j.mu.Unlock()
	if f == nil {
		return false, nil
	}
	copy(out, d.head)
	n, err := f.ReadAt(out[writeHead:], int64(d.at.off))
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, iofs.ErrClosed) {
		return false, fmt.Errorf("cannot read the journal: %w", err)
	}
	if n < len(out)-writeHead || crc32.ChecksumIEEE(out[writeHead:]) != d.sum {
		return false, nil
	}
	_, bad := replication.Check(out)
	return bad == nil, nil
}

// outline appends a record that says what a detached write has changed: it has no data, and their length in Len.
func (d detached) outline(out []byte) ([]byte, error) {
	whole := make([]byte, d.len)
	copy(whole, d.head)
	var op replication.Op
	h, err := replication.ParseVerified(whole, &op)
	if err != nil {
		return out, err
	}
	op.Len, op.Data = int64(len(op.Data)), nil
	return replication.AppendRecord(out, h.Pos, &op)
}

// replayMark says where the replay begins if only the process has died.
type replayMark struct {
	lineage, from uint64
	boot          string
}

func (m replayMark) encode() []byte {
	b, le := make([]byte, markSize), binary.LittleEndian
	copy(b, markMagic)
	le.PutUint64(b[8:], m.lineage)
	le.PutUint64(b[16:], m.from)
	copy(b[24:], m.boot)
	le.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}

// writeMark replaces the mark with one write within a sector, which the death of the process cannot tear. wmu is held.
func (j *Journal) writeMark(m replayMark) (err error) {
	if j.mark == nil {
		if j.mark, err = j.fs.Create(join(j.dir, markName)); err != nil {
			j.mark = nil
			return err
		}
	}
	return j.mark.WriteVec([][]byte{m.encode()}, 0)
}

// openSlabs opens the files of the bulk path, and returns the position of the mark if it is from this boot and this lineage, or else 0.
func (o *opening) openSlabs(names []string) (from uint64, err error) {
	for _, name := range names {
		path := join(o.dir, name)
		for i := range o.bulk.slabs {
			if path == o.slabPath(i) {
				o.bulk.slabs[i].f, err = o.fs.Open(path)
			}
		}
		if name == markName {
			o.mark, err = o.fs.Open(path)
		}
		if err != nil {
			return 0, err
		}
	}
	if o.mark == nil {
		return 0, nil
	}
	b := make([]byte, markSize)
	if _, err := o.mark.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	m := replayMark{o.lineage, binary.LittleEndian.Uint64(b[16:]), o.lim.Bulk.Boot}
	switch {
	case m.boot == "" && m.from > o.applied:
		return 0, errNoSyncFiles
	case string(m.encode()) != string(b):
		return 0, nil
	}
	return m.from, nil
}

// hasData reports whether a replay can get past a stub.
func (o *opening) hasData(seq uint64, stub []byte) (bool, error) {
	o.bulk.lastStub = seq
	if seq <= max(o.applied, o.bulk.inFiles) {
		return true, nil
	}
	d, ok := parseStub(stub)
	if !ok {
		return false, nil
	}
	return o.restore(d, make([]byte, d.len))
}

// settleSlabs makes the detached records up to last durable. The segments have been synced.
func (o *opening) settleSlabs(last uint64) error {
	b := &o.bulk
	b.wanted, b.lastStub, b.unnamed = last, min(b.lastStub, last), true
	for i := range b.slabs {
		if s := &b.slabs[i]; s.f != nil { // which records it holds is unknown
			s.last, s.dirty = last, true
		}
	}
	for _, sync := range o.slabSyncs() { // before a checkpoint says that last is durable
		if err := sync(); err != nil {
			return o.fail(err)
		}
	}
	if err := o.checkpointFiles(o.lim.Bulk.SyncFiles); err != nil {
		return err
	}
	b.inFiles = o.applied
	if o.mark == nil {
		return nil
	}
	o.mark.Close() // other records may get the positions that it names
	o.mark = nil
	return o.fs.Remove(join(o.dir, markName))
}
