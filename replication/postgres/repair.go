package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication/native"
)

// commitsFile is in a directory of saved WAL, and contains the number of commits in it.
const commitsFile = "commits"

func (d *Driver) divergentDir() string { return filepath.Join(d.workDir(), "divergent") }

// SaveDivergent copies the WAL after the fork, which a rewind or a clone would destroy. It can be repeated.
func (d *Driver) SaveDivergent(ctx context.Context, fork native.Position) error {
	c, err := d.readControl(ctx)
	if err != nil {
		return err
	}
	timeline, all, err := d.ownWAL(&c, fork)
	if err != nil {
		return err
	}
	wal, partial := filepath.Join(d.dataDir(), "pg_wal"), filepath.Join(d.workDir(), "saving")
	set := filepath.Join(d.divergentDir(), fmt.Sprintf("wal-%d-%s", timeline, strings.Replace(d.Format(fork), "/", "-", 1)))
	tail := c.tail(all, timeline, fork)
	if len(tail) == 0 {
		return fmt.Errorf("the WAL from %s has been removed", d.Format(fork))
	}
	commits := d.countCommits(ctx, tail, fork)
	return d.asUser(func() error {
		if exists(set) {
			return nil
		}
		if err := errors.Join(os.RemoveAll(partial), os.Mkdir(partial, 0o700)); err != nil {
			return err
		}
		defer os.RemoveAll(partial)
		for _, s := range tail {
			if err := errors.Join(ctx.Err(), copyFile(filepath.Join(wal, s.name), filepath.Join(partial, s.name))); err != nil {
				return fmt.Errorf("cannot save the divergent WAL: %w", err)
			}
		}
		if err := smallfile.Replace(filepath.Join(partial, commitsFile), fmt.Appendln(nil, commits), 0o600); err != nil {
			return err
		}
		return rename(partial, set)
	})
}

// countCommits returns -1 if pg_waldump prints no statistics. Its exit status means nothing, because the end of the WAL is an error.
func (d *Driver) countCommits(ctx context.Context, tail []segment, from native.Position) (commits int64) {
	out, _, _ := d.dumpWAL(ctx, tail, from, "--stats=record")
	if !strings.Contains(out, "\nTotal") {
		return -1
	}
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) > 1 && (strings.HasPrefix(f[0], "Transaction/COMMIT") || f[0] == "Transaction/PREPARE") {
			n, _ := strconv.ParseInt(f[1], 10, 64)
			commits += n
		}
	}
	return commits
}

// Divergent lists the saved data.
func (d *Driver) Divergent() (sets []native.Divergent, err error) {
	err = d.asUser(func() error {
		entries, err := os.ReadDir(d.divergentDir())
		for _, e := range entries {
			set := native.Divergent{Path: filepath.Join(d.divergentDir(), e.Name()), Whole: strings.HasPrefix(e.Name(), "data-"), Commits: -1}
			if text, err := smallfile.ReadRegular(filepath.Join(set.Path, commitsFile), 64); err == nil {
				_, _ = fmt.Sscan(string(text), &set.Commits) // it stays unknown
			}
			sets = append(sets, set)
		}
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	})
	return sets, err
}

// PrepareRewind makes the primary write a checkpoint on its current timeline, from which pg_rewind reads that timeline.
func (d *Driver) PrepareRewind(ctx context.Context, hosts []string) error {
	conn, err := d.connectTo(ctx, hosts)
	if err != nil {
		return err
	}
	defer hangUp(conn)
	rows, err := queryOn(ctx, conn, `select lpad(upper(to_hex((pg_control_checkpoint()).timeline_id)), 8, '0') = left(pg_walfile_name(pg_current_wal_lsn()), 8)`)
	if err == nil && rows[0][0] != "t" {
		_, err = queryOn(ctx, conn, "checkpoint")
	}
	return err
}

// Rewind undoes the divergent writes of a server that was shut down cleanly. After an error, the data directory is not usable.
func (d *Driver) Rewind(ctx context.Context, hosts []string) error {
	d.Close()
	// pg_rewind turns timeouts off only with statements, which can themselves be canceled. Its session is idle while it reads the target.
	var options []string
	for _, name := range d.timeouts() {
		options = append(options, "-c "+name+"=0")
	}
	source := d.connInfo(hosts, "hanode_rewind", options...) + " dbname=postgres"
	_, err := d.tool(ctx, "pg_rewind", "--no-ensure-shutdown", "-D", d.dataDir(), "--source-server", source)
	if err == nil { // pg_rewind also succeeds if it finds nothing to do, and then writes no label
		_, err = d.readFile(filepath.Join(d.dataDir(), "backup_label"))
	}
	return errors.Join(err, d.markStandby(d.dataDir()))
}

func (d *Driver) markStandby(dir string) error {
	return d.writeFile(filepath.Join(dir, "standby.signal"), "")
}

const (
	// If pg_wal is a symbolic link, a clone keeps its WAL on that disk, in a subdirectory with this prefix. The link's target is still in
	// use during the clone, and its parent may not be writable.
	clonedWAL  = "hanode-wal-"
	timeInName = "20060102-150405.000"
)

// linkedWAL returns the target of a data directory's pg_wal, or "" unless that is a symbolic link to an absolute path.
func linkedWAL(dir string) string {
	if target, _ := os.Readlink(filepath.Join(dir, "pg_wal")); filepath.IsAbs(target) {
		return filepath.Clean(target)
	}
	return ""
}

// walFile matches what PostgreSQL creates in pg_wal.
var walFile = lazyregexp.New(`^([0-9A-F]{24}(\..+)?|[0-9A-F]{8}\.history|archive_status|summaries)$`)

// removeData deletes a data directory, and its WAL if that is on another disk. Other files on that disk are kept.
func removeData(dir string) error {
	if wal := linkedWAL(dir); wal != "" {
		entries, _ := os.ReadDir(wal) // it may be gone already
		for _, e := range entries {
			if walFile.MatchString(e.Name()) {
				if err := os.RemoveAll(filepath.Join(wal, e.Name())); err != nil {
					return err
				}
			}
		}
		if strings.HasPrefix(filepath.Base(wal), clonedWAL) {
			_ = os.Remove(wal) // unless it has other files
		}
	}
	return os.RemoveAll(dir)
}

// Clone copies the primary into the work directory. The data directory stays unchanged until Install.
func (d *Driver) Clone(ctx context.Context, hosts []string) error {
	clone := filepath.Join(d.workDir(), "clone")
	remove := func() error { return d.asUser(func() error { return removeData(clone) }) }
	if err := remove(); err != nil {
		return err
	}
	args := []string{"-D", clone, "-d", d.connInfo(hosts, cloneName(d.Self)), "--no-password", "--checkpoint=fast",
		"--wal-method=stream", "--slot", slotName(d.Self), "--no-manifest"}
	if err := d.asUser(func() error {
		if wal := linkedWAL(d.dataDir()); wal != "" {
			if strings.HasPrefix(filepath.Base(wal), clonedWAL) {
				wal = filepath.Dir(wal)
			}
			args = append(args, "--waldir", filepath.Join(wal, clonedWAL+time.Now().UTC().Format(timeInName)))
		}
		return nil
	}); err != nil {
		return err
	}
	if _, err := d.tool(ctx, "pg_basebackup", args...); err != nil {
		return errors.Join(err, remove())
	}
	return d.markStandby(clone)
}

// Install replaces the data directory with the clone. With keep, the old directory becomes divergent data.
func (d *Driver) Install(keep bool) error {
	d.Close()
	d.gapSince = time.Time{}
	if err := d.removeStaleLock(); err != nil { // an operator may start a server on the saved directory
		return err
	}
	return d.asUser(func() error {
		old := filepath.Join(d.workDir(), "replaced")
		// After an interrupted attempt, an operator may have reused the WAL directory that old links to.
		if err := os.RemoveAll(old); err != nil {
			return err
		}
		to := old
		if keep {
			to = filepath.Join(d.divergentDir(), "data-"+time.Now().UTC().Format(timeInName))
		}
		if exists(d.dataDir()) {
			if err := rename(d.dataDir(), to); err != nil {
				return err
			}
		}
		if err := rename(filepath.Join(d.workDir(), "clone"), d.dataDir()); err != nil {
			return err
		}
		return removeData(old)
	})
}
