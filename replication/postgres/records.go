package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"

	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/replication/native"
)

// The sizes of XLogRecord, which includes the position of the previous record and a checksum, and of the two kinds of page header.
const (
	recordHeader   = 24
	pageHeader     = 24
	longPageHeader = 40
)

// recordsDiffer reports whether the replica has WAL that the primary does not have, although their timelines agree (N5). That happens if either
// has run as a primary without a promotion. A record is not compared if the primary no longer has its segment.
func (d *Driver) recordsDiffer(ctx context.Context, c *control, primary source) (bool, error) {
	// The replica's own WAL is no evidence of its checkpoint, because streaming may have overwritten it.
	if header, err := primary.header(ctx, c, c.checkpoint); err != nil || header != nil && !isCheckpoint(header[len(header)-recordHeader:], c.checkpoint) {
		return err == nil, err
	}
	timeline, at, err := d.lastRecord(ctx, c)
	if at == 0 {
		return false, err
	}
	return d.recordDiffers(ctx, c, primary, timeline, at)
}

// recordDiffers compares one record of the replica with the primary's. If the primary has no such segment, it has either removed it, or has
// not written that far.
func (d *Driver) recordDiffers(ctx context.Context, c *control, primary source, timeline uint32, at native.Position) (bool, error) {
	own, err := d.ownHeader(c, timeline, at)
	if own == nil {
		return false, err
	}
	theirs, err := primary.header(ctx, c, at)
	if theirs == nil {
		return err == nil && uint64(at)+recordHeader > uint64(primary.history[len(primary.history)-1].end), err
	}
	return !bytes.Equal(own, theirs), nil
}

// header returns the header of the primary's record at a position, or nil.
func (s source) header(ctx context.Context, c *control, at native.Position) (header []byte, err error) {
	header = c.header(at, func(number, offset, n uint64) []byte {
		rows, failed := queryOn(ctx, s.conn, fmt.Sprintf("select encode(pg_read_binary_file('pg_wal/%s', %d, %d, true), 'hex')",
			c.segmentName(c.completeOn(s.history, number), number), offset, n))
		if failed != nil {
			err = fmt.Errorf("cannot read the primary's WAL: %w", failed)
			return nil
		}
		part, _ := hex.DecodeString(rows[0][0])
		return part
	})
	return header, err
}

// A checkpoint record has about 114 bytes. These bounds hold for any layout of its data, whose length is stored in one byte.
const (
	shortestCheckpoint = recordHeader + 2 + 64
	longestCheckpoint  = recordHeader + 2 + 255
)

// isCheckpoint reports whether the bytes at a position are the header of XLOG_CHECKPOINT_SHUTDOWN or XLOG_CHECKPOINT_ONLINE. In another
// history, that position can be inside a record. The type and the resource manager are nearly all zeros, as much data is, so they prove little.
func isCheckpoint(header []byte, at native.Position) bool {
	length, xid, previous := binary.NativeEndian.Uint32(header), binary.NativeEndian.Uint32(header[4:]), binary.NativeEndian.Uint64(header[8:])
	return header[16]&0xE0 == 0 && header[17] == 0 && xid == 0 && length >= shortestCheckpoint && length <= longestCheckpoint &&
		previous != 0 && previous < uint64(at) && previous%8 == 0
}

// completeOn returns the timeline whose file has all of a segment. The file of a timeline that ends in the segment may be cut short or renamed.
func (c *control) completeOn(history []span, number uint64) uint32 {
	if at := slices.IndexFunc(history, func(s span) bool { return uint64(s.end)/c.segmentSize > number }); at >= 0 {
		return history[at].timeline
	}
	return history[len(history)-1].timeline
}

func (c *control) segmentName(timeline uint32, number uint64) string {
	perFile := 1 << 32 / c.segmentSize
	return fmt.Sprintf("%08X%08X%08X", timeline, number/perFile, number%perFile)
}

// header returns the header of the record at a position, which can continue on the next page, or nil. read returns bytes of a segment. The
// result begins with the earlier part of that page, because the header of a segment switch is the same in any history that has one there.
func (c *control) header(p native.Position, read func(number, offset, n uint64) []byte) []byte {
	at := uint64(p)
	before := at % c.pageSize
	first := min(recordHeader, c.pageSize-before)
	header := read(at/c.segmentSize, at%c.segmentSize-before, before+first)
	if next := at + first; first < recordHeader {
		offset := next%c.segmentSize + pageHeader
		if offset == pageHeader {
			offset = longPageHeader
		}
		header = append(header, read(next/c.segmentSize, offset, recordHeader-first)...)
	}
	if uint64(len(header)) != before+recordHeader {
		return nil
	}
	return header
}

var dumpedRecord = lazyregexp.New(`(?m)^rmgr: [^\n]*?, lsn: ([0-9A-F]+/[0-9A-F]+), prev ([0-9A-F]+/[0-9A-F]+)`)

// maxPagesBack limits the search for the last record, which may be followed by a long incomplete one.
const maxPagesBack = 4096

// lastRecord returns where the replica's last complete record is. The position is 0 if none is found.
func (d *Driver) lastRecord(ctx context.Context, c *control) (timeline uint32, at native.Position, err error) {
	all, err := d.segments(c)
	if len(all) == 0 {
		return 0, 0, err
	}
	last := all[len(all)-1]
	page := last.number * c.segmentSize
	if err := d.asUser(func() error {
		page += c.pageSize * uint64(sort.Search(int(c.segmentSize/c.pageSize)-1, func(i int) bool { return !d.hasPage(c, last, page+uint64(i+1)*c.pageSize) }))
		return nil
	}); err != nil {
		return 0, 0, err
	}
	for back := uint64(0); at == 0 && back <= maxPagesBack && back*c.pageSize < page; back = max(2*back, 1) {
		from := native.Position(page - back*c.pageSize)
		tail := c.tail(all, last.timeline, from)
		if len(tail) == 0 {
			break
		}
		out, status, err := d.dumpWAL(ctx, tail, from)
		if err != nil {
			return 0, 0, err
		} else if status < 0 {
			return 0, 0, errors.New("pg_waldump was killed")
		}
		if records := dumpedRecord.FindAllStringSubmatch(out, -1); len(records) > 0 {
			at = parseLSN(records[len(records)-1][1])
		}
	}
	return last.timeline, at, nil
}

// endsInRecord reports whether the incomplete record at a fork fills the rest of the replica's segment. PostgreSQL would request the new timeline
// only from the next segment, and would never receive the beginning of that timeline.
func (d *Driver) endsInRecord(c *control, s segment, fork native.Position) (torn bool, err error) {
	lastPage := (s.number+1)*c.segmentSize - c.pageSize
	if uint64(fork) <= lastPage {
		err = d.asUser(func() error { torn = d.hasPage(c, s, lastPage); return nil })
		return torn, err
	}
	header, err := d.ownHeader(c, s.timeline, fork)
	if header == nil {
		return err == nil, err
	}
	previous := binary.NativeEndian.Uint64(header[len(header)-recordHeader+8:]) // xl_prev, unless these are the remains of a recycled segment
	return uint64(fork)-previous < c.segmentSize, nil
}

// ownHeader returns the header of the replica's record at a position, or nil.
func (d *Driver) ownHeader(c *control, timeline uint32, at native.Position) (header []byte, err error) {
	err = d.asUser(func() error {
		header = c.header(at, func(number, offset, n uint64) []byte {
			f, err := os.Open(filepath.Join(d.dataDir(), "pg_wal", c.segmentName(timeline, number)))
			if err != nil {
				return nil // a running standby has just recycled it
			}
			defer f.Close()
			part := make([]byte, n)
			read, _ := f.ReadAt(part, int64(offset))
			return part[:read]
		})
		return nil
	})
	return header, err
}
