package postgres

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication/native"
)

// control is the part of pg_control that the driver uses.
type control struct {
	identity    string
	primary     bool // the server last ran outside recovery
	recovering  bool // it last ran as a standby, and no promotion has completed
	timeline    uint32
	reached     native.Position // the files may contain changes up to here
	checkpoint  native.Position
	redo        native.Position // of that checkpoint
	segmentSize uint64
	pageSize    uint64
}

func (d *Driver) readControl(ctx context.Context) (control, error) {
	out, err := d.tool(ctx, "pg_controldata", "-D", d.dataDir())
	if err != nil {
		return control{}, err
	}
	field := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(line, ":")
		field[name] = strings.TrimSpace(value)
	}
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(field[name], 10, 64)
		return n
	}
	c := control{identity: field["Database system identifier"], checkpoint: parseLSN(field["Latest checkpoint location"]),
		redo:        parseLSN(field["Latest checkpoint's REDO location"]),
		timeline:    uint32(max(number("Latest checkpoint's TimeLineID"), number("Min recovery ending loc's timeline"))),
		segmentSize: number("Bytes per WAL segment"), pageSize: number("WAL block size")}
	c.recovering = slices.Contains([]string{"in archive recovery", "shut down in recovery"}, field["Database cluster state"])
	c.primary = slices.Contains([]string{"in production", "shutting down", "shut down"}, field["Database cluster state"])
	c.reached = max(c.checkpoint, parseLSN(field["Minimum recovery ending location"]))
	if strings.Contains(out, "WARNING") || c.identity == "" || c.timeline == 0 || c.segmentSize == 0 || c.segmentSize > 1<<30 || c.pageSize == 0 {
		return control{}, fmt.Errorf("the control file in %s is damaged, or belongs to another major version of PostgreSQL; on a standby, move that directory away to clone the primary", d.dataDir())
	}
	return c, nil
}

// segment is a file in pg_wal.
type segment struct {
	name     string
	timeline uint32
	number   uint64
}

func (c *control) parseSegment(name string) (s segment, ok bool) {
	var high, low uint64
	if _, err := fmt.Sscanf(name, "%08X%08X%08X", &s.timeline, &high, &low); err != nil || len(name) != 24 {
		return s, false
	}
	s.name, s.number = name, high*(1<<32/c.segmentSize)+low
	return s, true
}

// hasPage reports whether the page at a position has been written. A recycled segment contains pages with earlier addresses.
func (d *Driver) hasPage(c *control, s segment, at uint64) bool {
	f, err := os.Open(filepath.Join(d.dataDir(), "pg_wal", s.name))
	if err != nil {
		return false
	}
	defer f.Close()
	page := at - at%c.pageSize
	var address [8]byte // xlp_pageaddr in XLogPageHeaderData
	_, err = f.ReadAt(address[:], int64(page%c.segmentSize)+8)
	return err == nil && binary.NativeEndian.Uint64(address[:]) == page
}

// segments returns the files in pg_wal that contain WAL, ordered by timeline and position.
func (d *Driver) segments(c *control) (out []segment, err error) {
	err = d.asUser(func() error {
		entries, err := os.ReadDir(filepath.Join(d.dataDir(), "pg_wal"))
		for _, e := range entries {
			if s, ok := c.parseSegment(e.Name()); ok && e.Type().IsRegular() && d.hasPage(c, s, s.number*c.segmentSize) {
				out = append(out, s)
			}
		}
		return err
	})
	return out, err
}

// reaches reports whether the data directory contains the WAL before a position, to within one page.
func (d *Driver) reaches(c *control, p native.Position) (found bool, err error) {
	if p <= c.reached {
		return true, nil
	}
	last := uint64(p) - 1
	if uint64(p)%c.segmentSize == 0 { // after a segment switch, the remaining pages are empty
		last = uint64(p) - c.segmentSize
	}
	all, err := d.segments(c)
	if err != nil {
		return false, err
	}
	err = d.asUser(func() error {
		found = slices.ContainsFunc(all, func(s segment) bool { return s.number == last/c.segmentSize && d.hasPage(c, s, last) })
		return nil
	})
	return found, err
}

// Inspect describes the data directory. hanode's own server must not be running.
func (d *Driver) Inspect(ctx context.Context, receipt native.Position) (s native.Stored, err error) {
	dir := d.dataDir()
	var version []byte
	var backup bool
	err = d.asUser(func() error {
		entries, err := os.ReadDir(dir)
		if s.Empty = errors.Is(err, os.ErrNotExist) || err == nil && len(entries) == 0; s.Empty {
			return nil
		} else if err != nil {
			return err
		}
		var st unix.Stat_t
		if err := unix.Stat(dir, &st); err != nil {
			return err
		}
		s.Directory = st.Ino
		s.Standby, backup = exists(filepath.Join(dir, "standby.signal")), exists(filepath.Join(dir, "backup_label"))
		if version, err = smallfile.ReadRegular(filepath.Join(dir, "PG_VERSION"), 64); err != nil {
			return fmt.Errorf("%s is not empty, and is not a PostgreSQL data directory: %w", dir, err)
		}
		return nil
	})
	if err != nil || s.Empty {
		return s, err
	}
	if majorVersion(version) < minVersion {
		return s, fmt.Errorf("a replication block needs PostgreSQL %d or later, but %s is older; keep it on a volume instead", minVersion, dir)
	}
	if pid := d.postmaster(); pid != "" {
		return s, fmt.Errorf("PostgreSQL %w in %s with PID %s; stop it and disable its systemd unit", native.ErrRunning, dir, pid)
	}
	c, err := d.readControl(ctx)
	if err != nil {
		return s, err
	}
	// A promotion removes standby.signal before it records its timeline. Started as a primary, the server would continue the old one.
	s.Identity, s.Standby, s.Served = c.identity, s.Standby || c.recovering, c.primary && !backup
	s.Reached, err = d.reaches(&c, receipt)
	return s, err
}

// postmaster returns the PID of a server that uses the data directory, or "". After a reboot, another process may have the PID in the file.
func (d *Driver) postmaster() string {
	lines, err := d.pidFile()
	pid := strings.TrimPrefix(lines[0], "-") // in single-user mode
	if _, invalid := strconv.Atoi(pid); err != nil || invalid != nil {
		return ""
	}
	cwd, err := os.Stat("/proc/" + pid + "/cwd")
	dir, err2 := os.Stat(d.dataDir())
	name, _ := os.ReadFile("/proc/" + pid + "/comm")
	if err != nil || err2 != nil || !os.SameFile(cwd, dir) || !strings.HasPrefix(string(name), "post") {
		return ""
	}
	return pid
}

// Prepare configures a stopped server to start as a primary with these waits, or as a standby without a source.
func (d *Driver) Prepare(primary bool, w native.Waits) error {
	d.Close()
	d.waits, d.order, d.password = w, w.Members.List(), ""
	d.accepted = []string{standbyNames(w, d.order)}
	if !primary { // first, so that a former primary never starts without its waits
		if err := d.markStandby(d.dataDir()); err != nil {
			return err
		}
	}
	if err := errors.Join(d.removeStaleLock(), d.prepareRecovery(primary)); err != nil {
		return err
	}
	err := d.configure(
		setting{"synchronous_standby_names", d.accepted[0]}, setting{"hanode.tenure", "0"},
		setting{"primary_conninfo", ""}, setting{"primary_slot_name", ""}, setting{"recovery_target_timeline", "latest"},
		// A standby with a recovery target acknowledges WAL that its promotion would discard.
		setting{"recovery_target", ""}, setting{"recovery_target_lsn", ""}, setting{"recovery_target_name", ""},
		setting{"recovery_target_time", ""}, setting{"recovery_target_xid", ""},
		setting{"hot_standby", "on"}, setting{"fsync", "on"}, setting{"full_page_writes", "on"}, setting{"wal_log_hints", "on"},
		setting{"max_slot_wal_keep_size", fmt.Sprintf("%dMB", d.Spec().Replication.MaxRetainedWAL>>20)},
		setting{"wal_retrieve_retry_interval", "500ms"}, setting{"wal_receiver_status_interval", "1s"}, setting{"wal_receiver_timeout", "10s"})
	d.reload = false // the server reads them when it starts
	return err
}

// removeStaleLock removes the postmaster.pid that a crash has left. No server starts while another process of its user has that PID.
func (d *Driver) removeStaleLock() error {
	if d.postmaster() != "" {
		return nil
	}
	if err := d.asUser(func() error { return os.Remove(filepath.Join(d.dataDir(), "postmaster.pid")) }); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func slotName(n cluster.MemberNo) string { return fmt.Sprintf("hanode_node%d", n) }

// standbyName is the application_name of a standby. It includes the tenure, so that only a standby that was compared with this primary counts.
func standbyName(n cluster.MemberNo, tenure cluster.Epoch) string {
	return fmt.Sprintf("%s_epoch%d", slotName(n), tenure)
}

func cloneName(n cluster.MemberNo) string { return slotName(n) + "_clone" }

// standbyNames returns the value of synchronous_standby_names.
func standbyNames(w native.Waits, order []cluster.MemberNo) string {
	var names []string
	for _, n := range order {
		names = append(names, standbyName(n, w.Tenure))
	}
	switch {
	case w.Blocked:
		return "hanode_no_standby"
	case len(names) == 0:
		return ""
	}
	return fmt.Sprintf("FIRST %d (%s)", len(names), strings.Join(names, ", "))
}
