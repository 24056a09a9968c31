package intent

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal/disk"
)

// The log is one file of a fixed size, which is overwritten in place. Numbers are little endian:
//
//	 0   4  "HInt"
//	 4   4  CRC-32C of bytes 8 to the end of the last range
//	 8   4  format version, 1
//	12   4  number of ranges
//	16  32  ID of the log, padded with zeros
//	48      the ranges: volume (1), first and last file ID (8 each), first byte and end (8 each)
//
// There is no second copy, because an older list would be wrong. A write that a power failure tears costs a full comparison.
const (
	fileName = "intent"
	magic    = "HInt"
	format   = 1
	headSize = 48
	fileSize = 44 << 10 // holds maxEntries, and one more entry for each volume
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Log is the write-intent log of a service on one node. Its guarantee: if Add and Flush precede the application of every operation, the file on disk covers
// each applied operation until Retire is told that its record is durable. The methods may be called concurrently.
type Log struct {
	id   string
	file disk.File

	mu       sync.Mutex
	flushed  sync.Cond
	entries  []entry
	version  Version // of entries
	onDisk   Version
	flushing bool
	err      error // of a failed write; it is permanent
	sizing   sizing
}

// Version counts the changes of a log.
type Version uint64

type entry struct {
	Range
	seq    uint64  // the last operation that relies on it
	since  Version // the first version that has it
	used   bool    // since the last Retire
	closed bool    // further operations do not use it
}

func newLog(id string, file disk.File) *Log {
	l := &Log{id: id, file: file}
	l.flushed.L = &l.mu
	return l
}

// Create replaces the log in dir with an empty one that has a new ID. All operations that were applied so far must have durable records.
func Create(fs disk.FS, dir string) (*Log, error) {
	name := filepath.Join(dir, fileName)
	file, err := fs.Open(name) // reusing the file needs no free disk space
	if err != nil {
		file, err = fs.Create(name)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create the write-intent log: %w", err)
	}
	l := newLog(rand.Text(), file)
	b := make([]byte, fileSize) // written completely, so that later flushes change no metadata
	copy(b, l.encode())
	if err = l.write(b); err == nil {
		err = fs.SyncDir(dir)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return l, nil
}

// Open reads the log with the given ID, and returns its ranges. They stay in the log until the first Retire.
func Open(fs disk.FS, dir, id string) (*Log, []Range, error) {
	file, err := fs.Open(filepath.Join(dir, fileName))
	if err != nil {
		return nil, nil, fmt.Errorf("cannot open the write-intent log: %w", err)
	}
	l := newLog(id, file)
	ranges, err := l.read()
	if err != nil {
		file.Close()
		return nil, nil, fmt.Errorf("cannot read the write-intent log in %s: %w", dir, err)
	}
	for _, r := range ranges {
		l.entries = append(l.entries, entry{Range: r, closed: true})
	}
	return l, ranges, nil
}

func (l *Log) read() ([]Range, error) {
	b, le := make([]byte, fileSize), binary.LittleEndian
	if _, err := l.file.ReadAt(b, 0); err != nil {
		return nil, err
	}
	end := headSize + rangeSize*int64(le.Uint32(b[12:]))
	switch {
	case string(b[:4]) != magic || end > fileSize || crc32.Checksum(b[8:end], castagnoli) != le.Uint32(b[4:]):
		return nil, errors.New("the file is damaged")
	case le.Uint32(b[8:]) != format:
		return nil, fmt.Errorf("the file has the unknown format %d", le.Uint32(b[8:]))
	case string(b[16:headSize]) != string(l.encode()[16:headSize]):
		return nil, errors.New("the file is not from the last run of this replica")
	}
	return parseRanges(b[headSize:end])
}

func (l *Log) encode() []byte {
	b, le := make([]byte, headSize, headSize+rangeSize*len(l.entries)), binary.LittleEndian
	copy(b, magic)
	le.PutUint32(b[8:], format)
	le.PutUint32(b[12:], uint32(len(l.entries)))
	copy(b[16:], l.id)
	for i := range l.entries {
		b = l.entries[i].append(b)
	}
	le.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}

func (l *Log) write(b []byte) error {
	err := l.file.WriteVec([][]byte{b}, 0)
	if err == nil {
		err = l.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("cannot write the write-intent log: %w", err)
	}
	return nil
}

// ID identifies this log. The replica's state stores it.
func (l *Log) ID() string { return l.id }

// Close waits for a flush in progress, and closes the file. Later flushes fail, because the descriptor may belong to another file by then.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.flushing {
		l.flushed.Wait()
	}
	if l.err == nil {
		l.err = errors.New("the write-intent log is closed")
	}
	return l.file.Close()
}

// Add registers the operation with sequence number seq. It may be applied once Flush has returned nil for the result. Version 0 needs no Flush.
func (l *Log) Add(op *replication.Op, seq uint64) Version {
	r, changes := Of(op)
	if !changes && op.Kind != replication.Create {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !changes {
		l.sizing.noteCreate(op.Volume, op.ID)
		return 0
	}
	e := l.find(&r)
	if e == nil {
		e = l.insert(r)
	}
	e.seq, e.used = max(e.seq, seq), true
	if e.since <= l.onDisk {
		return 0
	}
	return e.since
}

func (l *Log) find(r *Range) *entry {
	for i := len(l.entries) - 1; i >= 0; i-- {
		if e := &l.entries[i]; e.contains(r) && !e.closed {
			return e
		}
	}
	return nil
}

// insert adds an entry that contains r. In a full log, one entry for the whole volume replaces the others.
func (l *Log) insert(r Range) *entry {
	l.version++
	e := entry{Range: l.sizing.widen(r, l.entries), since: l.version}
	if len(l.entries) >= maxEntries {
		e.Range = Range{r.Volume, 0, lastID, 0, endOfFile}
		l.entries = slices.DeleteFunc(l.entries, func(old entry) bool {
			e.seq = max(e.seq, old.seq)
			return old.Volume == r.Volume
		})
	}
	l.entries = append(l.entries, e)
	return &l.entries[len(l.entries)-1]
}

// Flush returns when a version is on disk. Concurrent calls share one write.
func (l *Log) Flush(v Version) error {
	if v == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.onDisk < v && l.err == nil {
		if l.flushing {
			l.flushed.Wait()
			continue
		}
		b, version := l.encode(), l.version
		l.flushing = true
		l.mu.Unlock()
		began := time.Now()
		err := l.write(b)
		l.mu.Lock()
		l.sizing.spent += time.Since(began)
		if l.flushing, l.err = false, err; err == nil {
			l.onDisk = version
		}
		l.flushed.Broadcast()
	}
	return l.err
}

// Retire drops the entries whose operations have durable records. durable is the journal's durable sequence number. It is called at each checkpoint.
//
// A small entry that is in use stays, which saves a flush. A large one is closed, so that the log shrinks when the load does.
func (l *Log) Retire(durable uint64) error {
	l.mu.Lock()
	kept := l.entries[:0]
	for _, e := range l.entries {
		e.closed = e.closed || !e.used || !e.small()
		if e.used = false; !e.closed || e.seq > durable {
			kept = append(kept, e)
		}
	}
	var v Version
	if len(kept) < len(l.entries) {
		l.version++
		v = l.version
	}
	l.entries, l.sizing = kept, sizing{}
	l.mu.Unlock()
	return l.Flush(v)
}
