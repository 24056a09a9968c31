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

// findDifference describes WAL that the replica has and the primary does not have, although their timelines agree (N5), or returns "". Such
// WAL exists if either has run as a primary without a promotion. A record is not compared if the primary no longer has its segment.
func (d *Driver) findDifference(ctx context.Context, c *control, primary source) (string, error) {
	// The replica's own WAL is no evidence of its checkpoint, because streaming may have overwritten it.
	theirs, err := primary.read(ctx, c, c.checkpoint, checkpointStart)
	if err != nil {
		return "", err
	}
	if theirs != nil && !c.isOwnCheckpoint(theirs[len(theirs)-checkpointStart:]) {
		return "the primary does not have the replica's checkpoint at " + d.Format(c.checkpoint), nil
	}
	timeline, at, err := d.lastRecord(ctx, c)
	if at == 0 {
		return "", err
	}
	return d.compareRecord(ctx, c, primary, timeline, at)
}

// compareRecord describes how a record of the replica differs from the primary's, or returns "". If the primary has no such segment, it has
// either removed it, or has not written that far.
func (d *Driver) compareRecord(ctx context.Context, c *control, primary source, timeline uint32, at native.Position) (string, error) {
	own, err := d.ownHeader(c, timeline, at)
	if own == nil {
		return "", err
	}
	theirs, err := primary.read(ctx, c, at, recordHeader)
	if err != nil || bytes.Equal(own, theirs) || theirs == nil && at+recordHeader <= primary.history[len(primary.history)-1].end {
		return "", err
	}
	return fmt.Sprintf("the primary does not have the replica's record at %s on timeline %d", d.Format(at), timeline), nil
}

// read is control.readRecord for the primary's WAL.
func (s source) read(ctx context.Context, c *control, at native.Position, length uint64) (content []byte, err error) {
	content = c.readRecord(at, length, func(number, offset, n uint64) []byte {
		rows, failed := queryOn(ctx, s.conn, fmt.Sprintf("select encode(pg_read_binary_file('pg_wal/%s', %d, %d, true), 'hex')",
			c.segmentName(c.completeOn(s.history, number), number), offset, n))
		if failed != nil {
			err = fmt.Errorf("cannot read the primary's WAL: %w", failed)
			return nil
		}
		part, _ := hex.DecodeString(rows[0][0])
		return part
	})
	return content, err
}

// A checkpoint record begins with its header, XLR_BLOCK_ID_DATA_SHORT, the length of its data, and its REDO position.
const (
	shortData       = 255
	checkpointStart = recordHeader + 2 + 8
)

// isOwnCheckpoint reports whether these bytes begin an XLOG_CHECKPOINT_SHUTDOWN or XLOG_CHECKPOINT_ONLINE record with the REDO position of
// the control file. In another history, the same position can have another checkpoint, or be inside a record.
func (c *control) isOwnCheckpoint(start []byte) bool {
	info, resource, data := start[16], start[17], start[recordHeader:]
	return info&0xE0 == 0 && resource == 0 && data[0] == shortData && native.Position(binary.NativeEndian.Uint64(data[2:])) == c.redo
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

// readRecord returns the first length bytes of a record, which can continue on the next page, or nil. read returns bytes of a segment. The
// result begins with the earlier part of that page, because the header of a segment switch is the same in any history that has one there.
func (c *control) readRecord(p native.Position, length uint64, read func(number, offset, n uint64) []byte) []byte {
	at := uint64(p)
	before := at % c.pageSize
	first := min(length, c.pageSize-before)
	content := read(at/c.segmentSize, at%c.segmentSize-before, before+first)
	if next := at + first; first < length {
		offset := next%c.segmentSize + pageHeader
		if offset == pageHeader {
			offset = longPageHeader
		}
		content = append(content, read(next/c.segmentSize, offset, length-first)...)
	}
	if uint64(len(content)) != before+length {
		return nil
	}
	return content
}

// record is the position of a WAL record, and that of its predecessor.
type record struct{ at, previous native.Position }

var dumpedRecord = lazyregexp.New(`(?m)^rmgr: [^\n]*?, lsn: ([0-9A-F]+/[0-9A-F]+), prev ([0-9A-F]+/[0-9A-F]+)`)

// dumpRecords returns what pg_waldump takes for complete records, from a position on.
func (d *Driver) dumpRecords(ctx context.Context, tail []segment, from native.Position, options ...string) (found []record, err error) {
	out, status, err := d.dumpWAL(ctx, tail, from, options...)
	if err != nil {
		return nil, err
	} else if status < 0 {
		return nil, errors.New("pg_waldump was killed")
	}
	for _, match := range dumpedRecord.FindAllStringSubmatch(out, -1) {
		found = append(found, record{parseLSN(match[1]), parseLSN(match[2])})
	}
	return found, nil
}

// records returns the replica's complete records from a position on.
//
// A standby writes only what it receives, so the rest of its last page has earlier records. They are from a recycled segment, or from the
// page with which a promotion has filled the rest of its segment. Their checksums are valid, and pg_waldump does not check the predecessor
// of a page's first record. Such a leftover links across other records, which no real record does.
func (d *Driver) records(ctx context.Context, c *control, tail []segment, from native.Position, options ...string) ([]record, error) {
	found, err := d.dumpRecords(ctx, tail, from, options...)
	if len(found) != 1 { // a second record proves that the first one was written at its position
		return found, err
	}
	r := found[0]
	if r.previous < c.checkpoint && c.checkpoint < r.at {
		return nil, nil
	}
	// The predecessor's segment may be gone, so the search stays in the record's own.
	if after := max(r.previous+recordHeader, r.at-r.at%native.Position(c.segmentSize)); after < from {
		if next, err := d.dumpRecords(ctx, tail, after, "--limit=1"); err != nil || len(next) > 0 && next[0].at < r.at {
			return nil, err
		}
	}
	return found, nil
}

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
		found, err := d.records(ctx, c, tail, from)
		if err != nil {
			return 0, 0, err
		} else if len(found) > 0 {
			at = found[len(found)-1].at
		}
	}
	return last.timeline, at, nil
}

// endsInRecord reports whether the incomplete record at a fork fills the rest of the replica's segment. PostgreSQL would request the new timeline
// only from the next segment, and would never receive the beginning of that timeline.
func (d *Driver) endsInRecord(ctx context.Context, c *control, s segment, fork native.Position) (torn bool, err error) {
	lastPage := (s.number+1)*c.segmentSize - c.pageSize
	if uint64(fork) <= lastPage {
		err = d.asUser(func() error { torn = d.hasPage(c, s, lastPage); return nil })
		return torn, err
	}
	header, err := d.ownHeader(c, s.timeline, fork)
	if header == nil {
		return err == nil, err
	}
	previous := binary.NativeEndian.Uint64(header[len(header)-recordHeader+8:]) // xl_prev; that of a leftover is before the last complete record
	_, last, err := d.lastRecord(ctx, c)
	return uint64(fork)-previous < c.segmentSize && previous >= uint64(last), err
}

// ownHeader returns the header of the replica's record at a position, or nil.
func (d *Driver) ownHeader(c *control, timeline uint32, at native.Position) (header []byte, err error) {
	err = d.asUser(func() error {
		header = c.readRecord(at, recordHeader, func(number, offset, n uint64) []byte {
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
