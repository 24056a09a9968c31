package postgres

import (
	"context"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/native"
)

// gapConfirmed is how long a standby must stay short of the primary's first segment before it is cloned again.
const gapConfirmed = 5 * time.Second

// connInfo is the libpq connection string for a primary with these addresses. It contains no password. Without tcp_user_timeout, a
// WAL sender can block while it sends its last message to a dead node, and a checkpoint that has terminated it waits for that.
// The client needs it too, because the kernel sends no keepalives while a request is unacknowledged.
func (d *Driver) connInfo(hosts []string, name string, options ...string) string {
	return fmt.Sprintf("host=%s port=%d user=%s passfile=%s application_name=%s connect_timeout=2 keepalives_idle=5 keepalives_interval=2 keepalives_count=5 "+
		"tcp_user_timeout=15000 options=%s",
		quoteOption(strings.Join(hosts, ",")), d.Spec().Replication.Port, Role, quoteOption(d.passFile()), name,
		quoteOption(strings.Join(append(options, "-c tcp_user_timeout=15s"), " ")))
}

func (d *Driver) passFile() string { return filepath.Join(d.workDir(), "pgpass") }

// connectTo opens a connection to a primary, and stores the password where PostgreSQL's own programs read it.
func (d *Driver) connectTo(ctx context.Context, hosts []string) (*pgconn.PgConn, error) {
	password, err := d.readPassword()
	if err != nil {
		return nil, err
	}
	if err := d.makeWorkDir(); err != nil {
		return nil, err
	}
	if err := d.writeFile(d.passFile(), "*:*:*:"+Role+":"+strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(password)+"\n"); err != nil {
		return nil, err
	}
	cfg, err := pgconn.ParseConfig(fmt.Sprintf("host=%s port=%d user=%s dbname=postgres connect_timeout=2",
		quoteOption(strings.Join(hosts, ",")), d.Spec().Replication.Port, Role))
	if err != nil {
		return nil, err
	}
	cfg.Password = password
	for name, value := range d.sessionSettings() {
		if !strings.HasPrefix(name, "log_") { // only a superuser may set those
			cfg.RuntimeParams[name] = value
		}
	}
	c, err := pgconn.ConnectConfig(ctx, cfg)
	switch reply, ok := serverError(err); {
	case ok && reply.Code == cannotConnectNow:
		return nil, fmt.Errorf("%w: %s", native.ErrNoPrimary, reply.Message)
	case ok:
		return nil, fmt.Errorf("the primary refused the connection: %s. Its pg_hba.conf must admit %s to the databases postgres and replication, and %s must be the same on all nodes",
			reply.Message, Role, d.Spec().Replication.PasswordFile)
	case err != nil:
		return nil, fmt.Errorf("%w at %s, port %d. If it is running, check listen_addresses and the firewall", native.ErrNoPrimary, strings.Join(hosts, " or "), d.Spec().Replication.Port)
	}
	return c, nil
}

// The current timeline ends at the insert position, which pg_rewind records in its target.
const compareSQL = `
select current_setting('hanode.tenure', true), (pg_control_system()).system_identifier, pg_current_wal_insert_lsn(), t,
  case when t > '00000001' then encode(pg_read_binary_file('pg_wal/' || t || '.history'), 'hex') end,
  (select '00000000' || min(substr(f, 9)) from pg_ls_dir('pg_wal', false, false) f where f ~ '^[0-9A-F]{24}$')
from left(pg_walfile_name(pg_current_wal_lsn()), 8) t`

// Compare asks the primary at these addresses who it is. With local, it also relates the data directory to the primary's history.
func (d *Driver) Compare(ctx context.Context, hosts []string, local bool) (out native.Comparison, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var c control
	if local { // before the primary is asked, so that a streaming standby does not appear to be ahead of it
		if c, err = d.readControl(ctx); err != nil {
			return out, err
		}
	}
	conn, err := d.connectTo(ctx, hosts)
	if err != nil {
		return out, err
	}
	defer hangUp(conn)
	rows, err := queryOn(ctx, conn, compareSQL)
	if reply, ok := serverError(err); err != nil && (!ok || reply.Code == "55000") { // the server is in recovery
		return out, fmt.Errorf("%w: %v", native.ErrNoPrimary, err)
	} else if err != nil {
		return out, fmt.Errorf("cannot read the primary's history: %w", err)
	}
	row := rows[0]
	tenure, _ := strconv.ParseUint(row[0], 10, 64)
	identity, _ := strconv.ParseInt(row[1], 10, 64) // SQL shows it as a signed number
	out = native.Comparison{Tenure: cluster.Epoch(tenure), Identity: strconv.FormatUint(uint64(identity), 10), Relation: native.Unrelated}
	if !local || out.Identity != c.identity {
		return out, nil
	}
	timeline, _ := strconv.ParseUint(row[3], 16, 32)
	file, _ := hex.DecodeString(row[4])
	oldest, _ := c.parseSegment(row[5])
	history := append(parseHistory(string(file)), span{uint32(timeline), parseLSN(row[2])})
	related, err := d.relate(ctx, &c, source{conn, history, oldest.number})
	out.Relation, out.Fork, out.Evidence = related.Relation, related.Fork, related.Evidence
	return out, err
}

// source is the primary with which a replica is compared.
type source struct {
	conn    *pgconn.PgConn
	history []span // the last one is its current timeline
	oldest  uint64 // its first segment
}

// span is a timeline and the position at which it ends.
type span struct {
	timeline uint32
	end      native.Position
}

func parseHistory(file string) (spans []span) {
	for line := range strings.Lines(file) {
		if f := strings.Fields(line); len(f) >= 2 {
			if timeline, err := strconv.ParseUint(f[0], 10, 32); err == nil {
				spans = append(spans, span{uint32(timeline), parseLSN(f[1])})
			}
		}
	}
	return spans
}

// passed reports whether the files may contain changes from after a position.
func (c *control) passed(p native.Position) bool { return c.reached > p || c.checkpoint == p }

// ownWAL returns the replica's latest timeline, and all its segments. A replica that has passed the end of the timeline in its control
// file is still on that one, even if it has segments of a later timeline.
func (d *Driver) ownWAL(c *control, end native.Position) (timeline uint32, all []segment, err error) {
	if all, err = d.segments(c); len(all) == 0 || c.passed(end) {
		return c.timeline, all, err
	}
	return max(c.timeline, all[len(all)-1].timeline), all, err
}

// tail returns the segments of a timeline from a position on, or none if the segment with that position is missing.
func (c *control) tail(all []segment, timeline uint32, from native.Position) []segment {
	first := uint64(from) / c.segmentSize
	tail := slices.DeleteFunc(slices.Clone(all), func(s segment) bool { return s.timeline != timeline || s.number < first })
	if len(tail) == 0 || tail[0].number != first {
		return nil
	}
	return tail
}

// dumpWAL runs pg_waldump. It names the segments, because pg_waldump otherwise reads their size from any file, and fails if that is still empty.
func (d *Driver) dumpWAL(ctx context.Context, tail []segment, from native.Position, options ...string) (output string, status int, err error) {
	return d.tryTool(ctx, "pg_waldump", append(options, "-p", filepath.Join(d.dataDir(), "pg_wal"), "-s", d.Format(from), tail[0].name, tail[len(tail)-1].name)...)
}

func unrelated(evidence string, err error) (native.Comparison, error) {
	return native.Comparison{Relation: native.Unrelated, Evidence: evidence}, err
}

// relate compares the data directory with the primary's history.
func (d *Driver) relate(ctx context.Context, c *control, primary source) (out native.Comparison, err error) {
	history, timeline := primary.history, c.timeline
	find := func() int { return slices.IndexFunc(history, func(s span) bool { return s.timeline == timeline }) }
	var all []segment
	if at := find(); at >= 0 {
		if timeline, all, err = d.ownWAL(c, history[at].end); err != nil {
			return out, err
		}
	}
	at := find()
	if at < 0 {
		return unrelated(fmt.Sprintf("the primary's history does not include the replica's timeline %d", timeline), nil)
	}
	if own, err := d.readFile(filepath.Join(d.dataDir(), "pg_wal", fmt.Sprintf("%08X.history", timeline))); err == nil && !slices.Equal(parseHistory(string(own)), history[:at]) {
		return unrelated(fmt.Sprintf("timeline %d has a different history on the primary", timeline), nil)
	}
	fork, current := history[at].end, at == len(history)-1
	var torn bool
	if tail := c.tail(all, timeline, fork); !current && len(tail) > 0 {
		after, err := d.records(ctx, c, tail, fork, "--limit=1")
		if err != nil {
			return out, err
		}
		if len(after) > 0 { // a rewind assumes that the records before the fork are the same
			if difference, err := d.compareRecord(ctx, c, primary, timeline, after[0].previous); difference != "" || err != nil {
				return unrelated(difference, err)
			}
			return native.Comparison{Relation: native.Diverged, Fork: fork}, nil
		}
		if torn, err = d.endsInRecord(ctx, c, tail[0], fork); err != nil {
			return out, err
		}
	}
	if c.passed(fork) { // it no longer has the WAL from there
		return unrelated(fmt.Sprintf("the replica has reached %s on timeline %d, which ends at %s on the primary", d.Format(c.reached), timeline, d.Format(fork)), nil)
	}
	if difference, err := d.findDifference(ctx, c, primary); difference != "" || err != nil {
		return unrelated(difference, err)
	}
	end := c.replayable(all, history)
	if end >= primary.oldest || end != d.gapEnd || d.gapSince.IsZero() {
		d.gapEnd, d.gapSince = end, time.Now()
	}
	if torn || time.Since(d.gapSince) >= gapConfirmed {
		return native.Comparison{Relation: native.Gap}, nil
	}
	return native.Comparison{Relation: native.Behind}, nil
}

// replayable returns the segment at which a replay from the last checkpoint runs out of WAL. Later segments do not count: pg_rewind
// copies those that the primary has, even if the ones before them are gone.
func (c *control) replayable(all []segment, history []span) uint64 {
	latest := map[uint64]uint32{} // the timeline of each segment
	for _, s := range all {
		latest[s.number] = max(latest[s.number], s.timeline)
	}
	for end := uint64(c.checkpoint) / c.segmentSize; ; end++ {
		if current := uint64(history[len(history)-1].end) / c.segmentSize; end >= current || latest[end] < c.completeOn(history, end) || latest[end+1] == 0 {
			return end
		}
	}
}

// Follow makes the standby stream from a primary. Compare has stored the password.
func (d *Driver) Follow(ctx context.Context, hosts []string, tenure cluster.Epoch) error {
	if err := d.endRestore(false); err != nil {
		return err
	}
	info := d.connInfo(hosts, standbyName(d.Self, tenure), "-c wal_sender_timeout=10s")
	return d.reconfigure(ctx, setting{"primary_conninfo", info}, setting{"primary_slot_name", slotName(d.Self)})
}

// reconfigure changes settings without a connection to the server.
func (d *Driver) reconfigure(ctx context.Context, settings ...setting) error {
	if err := d.configure(settings...); err != nil {
		return err
	}
	if d.reload && d.postmaster() != "" {
		if _, err := d.tool(ctx, "pg_ctl", "reload", "-D", d.dataDir()); err != nil {
			return err
		}
		d.reload = false
	}
	return nil
}

// Release drops the slots that a former primary has kept. They would retain WAL on a standby.
func (d *Driver) Release(ctx context.Context) error { return d.keepSlots(ctx, 0) }
