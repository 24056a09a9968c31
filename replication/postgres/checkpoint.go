package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

// recordHeader is the size of XLogRecord, which includes the position of the previous record and a checksum.
const recordHeader = 24

// checkpointDiffers reports whether the primary has another record at the position of the replica's last checkpoint. That reveals a standby
// that has run as a primary without a promotion, and so without a new timeline. It returns false if either side no longer has that WAL.
// timeline is the primary's current one.
func (d *Driver) checkpointDiffers(ctx context.Context, primary *pgconn.PgConn, c *control, timeline uint32) (bool, error) {
	all, err := d.segments(c)
	at := uint64(c.checkpoint)
	i := slices.IndexFunc(all, func(s segment) bool { return s.timeline == c.checkpointTimeline && s.number == at/c.segmentSize })
	if err != nil || i < 0 {
		return false, err
	}
	page, offset := at-at%c.pageSize, at%c.pageSize
	own := make([]byte, min(offset+recordHeader, c.pageSize))
	if d.asUser(func() error {
		f, err := os.Open(filepath.Join(d.dataDir(), "pg_wal", all[i].name))
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.ReadAt(own, int64(page%c.segmentSize))
		return err
	}) != nil {
		return false, nil // a running standby has just recycled it
	}
	rows, err := queryOn(ctx, primary, fmt.Sprintf("select encode(pg_read_binary_file('pg_wal/%s', %d, %d, true), 'hex')", all[i].name, page%c.segmentSize, len(own)))
	if err != nil {
		return false, fmt.Errorf("cannot read the primary's WAL: %w", err)
	}
	theirs, _ := hex.DecodeString(rows[0][0])
	// A page is written only if it has its own address, and the remainder of a partly written page is zero.
	written := func(p []byte) bool {
		return len(p) == len(own) && binary.NativeEndian.Uint64(p[8:]) == page && len(bytes.Trim(p[offset:], "\x00")) > 0
	}
	// The primary has all that it has sent on its own timeline. Its segments of earlier timelines may be incomplete.
	complete := len(theirs) == len(own) && c.checkpointTimeline == timeline
	return written(own) && (complete || written(theirs)) && !bytes.Equal(own[offset:], theirs[offset:]), nil
}
