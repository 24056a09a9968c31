package tree

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// The block log of a snapshot. All numbers are little endian.
//
//	header   0  4  "HBl1"
//	         4  8  length of the log that is known to be durable
//	record   0  4  CRC-32C of the rest of the record
//	         4  1  kind
//	         5  8  file id
//	        13  8  offset
//	        21  8  length
//	        29     the data, in a record of kind logData
//
// A block is logged at most once, so the order of the records does not matter. An invalid record
// beyond the durable length is a torn tail, whose blocks were never overwritten. One before it is
// damage.
const (
	logMagic      = "HBl1"
	logHeaderSize = 12
	recordHead    = 29

	logData      = 'd'
	logHole      = 'h'
	logTruncated = 't' // from the offset on, everything without a logData record was a hole

	logBlock   = 4096
	maxLogData = 1 << 20
)

func blockFloor(off int64) int64 { return off / logBlock * logBlock }
func blockCeil(off int64) int64  { return blockFloor(off + logBlock - 1) }

type logRecord struct {
	kind     byte
	id       FileID
	off, len int64
	data     []byte
}

// blockGroup names 64 consecutive blocks of a file.
type blockGroup struct {
	id FileID
	n  int64
}

type blockLog struct {
	file        *os.File
	end, synced int64
	saved       map[blockGroup]uint64
	buf         []byte
	broken      error // a sync has failed, so nothing more may be overwritten
}

func logHeader(durable int64) []byte {
	return binary.LittleEndian.AppendUint64([]byte(logMagic), uint64(durable))
}

func createBlockLog(path string) error { return os.WriteFile(path, logHeader(logHeaderSize), 0o600) }

// openLog finds out which blocks are saved, and cuts off a torn tail.
func (s *snapshot) openLog() error {
	f, err := os.OpenFile(filepath.Join(s.dir.Name(), blockLogName), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	l := &blockLog{file: f, end: logHeaderSize, saved: map[blockGroup]uint64{}, buf: make([]byte, recordHead+maxLogData)}
	if err := s.scanLog(l); err != nil {
		f.Close()
		return err
	}
	s.log = l
	return nil
}

func (s *snapshot) scanLog(l *blockLog) error {
	head := make([]byte, logHeaderSize)
	if _, err := l.file.ReadAt(head, 0); err != nil && err != io.EOF {
		return err
	} else if string(head[:4]) != logMagic {
		return l.damaged(0)
	}
	for durable := int64(binary.LittleEndian.Uint64(head[4:])); ; {
		r, next, err := l.read(l.end, l.end >= durable)
		if errors.Is(err, ErrSnapshotDamaged) && l.end >= durable {
			break
		}
		if err != nil {
			return err
		}
		l.mark(&r)
		if old := s.files[r.id]; r.kind == logTruncated {
			old.intact = min(old.intact, r.off)
			s.files[r.id] = old
		}
		l.end = next
	}
	if err := l.file.Truncate(l.end); err != nil {
		return err
	}
	l.synced = logHeaderSize
	return l.syncTo(l.end) // a killed process may have left records in the page cache
}

// ErrSnapshotDamaged means that a snapshot cannot be rolled back to.
var ErrSnapshotDamaged = errors.New("the snapshot is damaged")

func (l *blockLog) damaged(at int64) error {
	return fmt.Errorf("%w: %s is invalid at byte %d", ErrSnapshotDamaged, l.file.Name(), at)
}

// read returns the record at an offset, and the offset of the next one. With verify it also reads
// the data, which are valid until the next use of the log.
func (l *blockLog) read(at int64, verify bool) (r logRecord, next int64, err error) {
	fill := func(b []byte, off int64) error {
		if _, err := l.file.ReadAt(b, off); err != io.EOF {
			return err
		}
		return l.damaged(at)
	}
	b, le := l.buf[:recordHead], binary.LittleEndian
	if err := fill(b, at); err != nil {
		return r, 0, err
	}
	r = logRecord{kind: b[4], id: FileID(le.Uint64(b[5:])), off: int64(le.Uint64(b[13:])), len: int64(le.Uint64(b[21:]))}
	if r.off < 0 || r.len < 0 || r.len > maxLogData {
		return r, 0, l.damaged(at)
	}
	if r.kind == logData {
		b = l.buf[:recordHead+r.len]
	}
	if verify || r.kind != logData {
		r.data = b[recordHead:]
		if err := fill(r.data, at+recordHead); err != nil {
			return r, 0, err
		}
		if crc32.Checksum(b[4:], castagnoli) != le.Uint32(b) {
			return r, 0, l.damaged(at)
		}
	}
	return r, at + int64(len(b)), nil
}

// append adds a record. Its data, if it has any, are already in l.buf behind the head.
func (l *blockLog) append(r logRecord) error {
	if l.broken != nil {
		return l.broken
	}
	b, le := l.buf[:recordHead+len(r.data)], binary.LittleEndian
	b[4] = r.kind
	le.PutUint64(b[5:], uint64(r.id))
	le.PutUint64(b[13:], uint64(r.off))
	le.PutUint64(b[21:], uint64(r.len))
	le.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	if _, err := l.file.WriteAt(b, l.end); err != nil {
		return err
	}
	l.end += int64(len(b))
	l.mark(&r)
	return nil
}

func (l *blockLog) mark(r *logRecord) {
	for n := r.off / logBlock; n*logBlock < r.off+r.len; n++ {
		l.saved[blockGroup{r.id, n / 64}] |= 1 << (n % 64)
	}
}

func (l *blockLog) has(id FileID, off int64) bool {
	n := off / logBlock
	return l.saved[blockGroup{id, n / 64}]&(1<<(n%64)) != 0
}

// syncTo makes the log durable at least up to an offset.
func (l *blockLog) syncTo(end int64) error {
	if l.broken != nil || l.synced >= end {
		return l.broken
	}
	if err := unix.Fdatasync(int(l.file.Fd())); err != nil {
		l.broken = fmt.Errorf("cannot sync %s: %w", l.file.Name(), err)
		l.end = l.synced
		return errors.Join(l.broken, l.file.Truncate(l.end)) // the next run must not trust the page cache
	}
	l.synced = l.end
	_, _ = l.file.WriteAt(logHeader(l.synced), 0) // an older length only detects less damage
	return nil
}

// saveRange logs the blocks of a file between from and to that are not saved yet.
func (t *Tree) saveRange(l *blockLog, id FileID, from, to int64, skipHoles bool) error {
	f := File{t: t, id: id}
	defer f.Close()
	for from < to {
		if l.has(id, from) {
			from += logBlock
			continue
		}
		data, err := f.Seek(from, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			data = blockCeil(to)
		} else if err != nil {
			return err
		}
		r, end := logRecord{kind: logData, id: id, off: from}, min(to, from+maxLogData)
		if data = blockFloor(data); data > from {
			if skipHoles {
				from = data
				continue
			}
			r.kind, end = logHole, min(end, data)
		} else if hole, err := f.Seek(min(from+logBlock, to)-1, unix.SEEK_HOLE); err == nil {
			end = min(end, max(blockCeil(hole), from+logBlock))
		}
		for from < end && !l.has(id, from) {
			from += logBlock
		}
		if r.len = min(from, end) - r.off; r.kind == logData {
			if err := t.roomForLog(r.len); err != nil {
				return err
			}
			r.data = l.buf[recordHead : recordHead+r.len]
			if _, err := f.ReadAt(r.data, r.off); err != nil {
				return err
			}
		}
		if err := l.append(r); err != nil {
			return err
		}
	}
	return nil
}

// roomForLog keeps the log from filling the disk: it leaves a 64th free, at most 64 MiB.
func (t *Tree) roomForLog(n int64) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(t.rootfd, &fs); err != nil {
		return err
	}
	if int64(fs.Bfree)*fs.Bsize-n < min(int64(fs.Blocks)*fs.Bsize/64, 64<<20) {
		return unix.ENOSPC
	}
	return nil
}
