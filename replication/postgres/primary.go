package postgres

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/native"
)

// The standbys are read before the position, so that none appears to be ahead of its primary.
const observeSQL = `execute standbys; execute server`

// prepareSQL runs once in each session. Parsing and planning these statements costs more than executing them.
const prepareSQL = `
prepare standbys as
select a.application_name, w.state, w.flush_lsn, w.replay_lsn, w.pid, (select slot_name from pg_get_replication_slots() where active_pid = w.pid)
from pg_stat_get_wal_senders() w, pg_stat_get_activity(w.pid) a order by w.flush_lsn desc nulls last;
prepare server as
select r, case when r then pg_last_wal_receive_lsn() else pg_current_wal_flush_lsn() end, pg_last_wal_replay_lsn(),
  current_setting('synchronous_standby_names'), ` + commitsWait + `, (pg_stat_get_wal_receiver()).status,
  case when r then pg_is_wal_replay_paused() end, r and exists(select from pg_stat_get_activity(null) where wait_event = 'RestoreCommand')
from pg_is_in_recovery() r;`

const commitsWait = `current_setting('synchronous_commit') in ('on', 'remote_apply')`

// writeWAL is a transaction that writes WAL and changes no data.
const writeWAL = `begin; set local synchronous_commit = %s; select pg_logical_emit_message(true, 'hanode', ''); commit`

// Observe samples the running server.
func (d *Driver) Observe(ctx context.Context) (s native.Sample, err error) {
	sql := observeSQL
	if !d.prepared {
		sql = prepareSQL + sql
	}
	rows, err := d.query(ctx, sql)
	if err != nil {
		return s, err
	}
	d.prepared = true
	own := rows[len(rows)-1]
	s.Primary, s.Position = own[0] == "f", parseLSN(own[1])
	if !s.Primary {
		s.Applied, s.Streaming, s.Paused = parseLSN(own[2]), own[5] == "streaming", own[6] == "t"
		if own[7] == "t" {
			s.Waiting = "restore_command"
		}
		s.Position, s.Stored = max(s.Position, s.Applied), s.Applied
		return s, nil
	}
	if s.Applied = s.Position; s.Position%1024 != 0 { // a page boundary may lie in the padding after a segment switch
		s.Stored = s.Position
	}
	s.Overridden = !slices.Contains(d.accepted, own[3]) || own[4] != "t" && !d.Spec().Replication.Async()
	known := d.senders
	d.senders, d.namesake = nil, nil
	for _, row := range rows[:len(rows)-1] {
		var n cluster.MemberNo
		if _, err := fmt.Sscanf(row[0], "hanode_node%d", &n); err != nil || n > cluster.MaxMembers {
			continue
		}
		if row[0] == standbyName(n, d.waits.Tenure) {
			// PostgreSQL accepts the acknowledgments of any client with that name. Only the standby has the slot, until just before it disconnects.
			if pid := row[4]; row[5] == slotName(n) || slices.Contains(known, pid) {
				d.senders = append(d.senders, pid)
			} else if row[2] != "" {
				s.Overridden = true
				d.namesake = fmt.Errorf("the replication client of PID %s uses a standby's application_name %s, so no standby counts as in sync; stop or rename that client", pid, row[0])
				continue
			}
			s.Standbys = append(s.Standbys, native.Standby{Member: n, Position: parseLSN(row[2]), Applied: parseLSN(row[3]), Streaming: row[1] == "streaming"})
		} else if row[0] == cloneName(n) && row[1] == "backup" {
			s.Standbys = append(s.Standbys, d.cloneProgress(ctx, n))
		}
	}
	// PostgreSQL releases waiting commits only when a standby replies, even if it no longer waits for the one that is missing.
	if !d.nudgeUntil.IsZero() {
		if time.Now().After(d.nudgeUntil) { // the last write is made however late this sample is
			d.nudgeUntil = time.Time{}
		}
		_, _ = d.query(ctx, fmt.Sprintf(writeWAL, "local")) // otherwise the standby's next status message releases them
	}
	return s, nil
}

func (d *Driver) cloneProgress(ctx context.Context, n cluster.MemberNo) native.Standby {
	s := native.Standby{Member: n, Cloning: true}
	rows, _ := d.query(ctx, `select backup_streamed, backup_total from pg_stat_progress_basebackup join pg_stat_activity using (pid) where application_name = `+quoteSQL(cloneName(n)))
	if len(rows) > 0 {
		s.Copied, _ = strconv.ParseInt(rows[0][0], 10, 64)
		s.Total, _ = strconv.ParseInt(rows[0][1], 10, 64)
	}
	return s
}

// unblockReplay ends the sessions that may be delaying the replay. A promotion would wait for them for max_standby_streaming_delay,
// which can be unlimited. Only a lock shows exactly which sessions they are.
const unblockReplay = `
select pg_terminate_backend(c.pid) from pg_stat_activity s, pg_stat_activity c
where s.backend_type = 'startup' and c.backend_type = 'client backend' and c.pid <> pg_backend_pid() and case
  when s.wait_event_type = 'Lock' then c.pid in (select held.pid from pg_locks held join pg_locks wanted using (database, relation)
    where wanted.pid = s.pid and not wanted.granted)
  when s.wait_event_type = 'BufferPin' or s.wait_event like 'RecoveryConflict%' then c.backend_xmin is not null or c.xact_start is not null end`

// Promote asks a standby to become the primary, and does not wait for that. The slots come first, because the checkpoint after
// a promotion removes WAL that the other nodes need.
func (d *Driver) Promote(ctx context.Context, standbys cluster.MemberSet) error {
	if err := d.guardPromotion(); err != nil {
		return err
	}
	_ = d.keepSlots(ctx, standbys) // Serve repeats this, and reports its errors
	if _, err := d.query(ctx, `select pg_promote(false)`); err == nil {
		_, _ = d.query(ctx, unblockReplay) // the caller repeats the promotion until it has ended
		return nil
	}
	_, err := d.tool(ctx, "pg_ctl", "promote", "--no-wait", "-D", d.dataDir()) // a standby that accepts no connections can still be promoted
	return err
}

// keepSlots leaves one usable slot for each of the members, and none of hanode's other slots.
func (d *Driver) keepSlots(ctx context.Context, members cluster.MemberSet) error {
	var names []string
	for _, n := range members.List() {
		names = append(names, slotName(n))
	}
	_, err := d.query(ctx, fmt.Sprintf(`
select pg_drop_replication_slot(slot_name) from pg_replication_slots
  where slot_name ~ '^hanode_node[0-9]+$' and not active and (slot_name <> all(%[1]s) or restart_lsn is null or wal_status = 'lost');
select pg_create_physical_replication_slot(s, true) from unnest(%[1]s) s where s not in (select slot_name from pg_replication_slots)`,
		quoteSQL("{"+strings.Join(names, ",")+"}")+"::name[]"))
	return err
}

// Serve provides what standbys need from a primary: their slots, their role, and the number of the tenure.
func (d *Driver) Serve(ctx context.Context, tenure cluster.Epoch, standbys cluster.MemberSet) error {
	if err := d.endRestore(true); err != nil {
		return err
	}
	if err := d.keepSlots(ctx, standbys); err != nil {
		return fmt.Errorf("cannot create the replication slots: %w", err)
	}
	want := strconv.FormatUint(uint64(tenure), 10)
	rows, err := d.query(ctx, `select current_setting('hanode.tenure', true), exists(select from pg_roles where rolname = '`+Role+`'), `+roleIsComplete)
	if err != nil {
		return err
	}
	roleErr := d.keepRole(ctx, rows[0][1] == "t", rows[0][2] == "t")
	if rows[0][0] != want {
		err = d.alter(ctx, setting{"hanode.tenure", want})
	}
	return errors.Join(roleErr, err, d.namesake)
}

// roleIsComplete is true if the role has everything that keepRole grants.
const roleIsComplete = `(select bool_and(rolcanlogin and rolreplication and pg_has_role(oid, 'pg_checkpoint', 'member')
  and has_database_privilege(oid, 'postgres', 'connect') and has_function_privilege(oid, f, 'execute'))
from pg_roles, unnest(array['pg_ls_dir(text, boolean, boolean)', 'pg_stat_file(text, boolean)', 'pg_read_binary_file(text)',
  'pg_read_binary_file(text, bigint, bigint, boolean)']) f where rolname = '` + Role + `')`

// keepRole gives the role its password, and the privileges that pg_rewind needs.
func (d *Driver) keepRole(ctx context.Context, present, complete bool) error {
	password, err := d.readPassword()
	if err != nil || complete && password == d.password {
		return err
	}
	verifier, err := scramVerifier(password)
	if err != nil {
		return err
	}
	verb := "create"
	if present {
		verb = "alter"
	}
	if _, err := d.query(ctx, fmt.Sprintf(`begin; set local synchronous_commit = local; set local lock_timeout = '100ms';
%s role %s login replication password %s;
grant pg_checkpoint to %[2]s;
grant connect on database postgres to %[2]s;
grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
  pg_read_binary_file(text, bigint, bigint, boolean) to %[2]s;
commit`, verb, Role, quoteSQL(verifier))); err != nil {
		return fmt.Errorf("cannot %s the role %s: %w", verb, Role, err)
	}
	d.password = password
	return nil
}

// scramVerifier returns what PostgreSQL stores for a password (RFC 5803), so that no statement contains the password itself.
func scramVerifier(password string) (string, error) {
	const iterations = 4096
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	key := func(name string) []byte {
		h := hmac.New(sha256.New, salted)
		h.Write([]byte(name))
		return h.Sum(nil)
	}
	stored, encode := sha256.Sum256(key("Client Key")), base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", iterations, encode(salt), encode(stored[:]), encode(key("Server Key"))), err
}

// alter changes a setting of the running server, and waits until this session sees it.
func (d *Driver) alter(ctx context.Context, s setting) error {
	// ALTER SYSTEM accepts a custom setting only if the session knows it.
	if strings.Contains(s[0], ".") {
		if _, err := d.query(ctx, "set "+s[0]+" = 0; reset "+s[0]); err != nil {
			return err
		}
	}
	for _, sql := range []string{"alter system set " + s[0] + " = " + quoteSQL(s[1]), "select pg_reload_conf()"} {
		if _, err := d.query(ctx, sql); err != nil {
			return fmt.Errorf("cannot set %s: %w", s[0], err)
		}
	}
	for end := time.Now().Add(time.Second); time.Now().Before(end); {
		rows, err := d.query(ctx, "select current_setting("+quoteSQL(s[0])+")")
		if err != nil || rows[0][0] == s[1] {
			return err
		}
		if err := pause(ctx, 2*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("the new value of %s has no effect; correct any syntax error in postgresql.conf, and do not set it on the command line or for user %s", s[0], d.user())
}

// WaitFor makes commits wait for these standbys. The change is durable, but is known to be in effect only after Barrier.
func (d *Driver) WaitFor(ctx context.Context, w native.Waits) error {
	// A new standby comes first. That changes the priority of all others, which shows Barrier that their WAL senders have reloaded.
	order := slices.DeleteFunc(w.Members.List(), func(n cluster.MemberNo) bool { return slices.Contains(d.order, n) })
	order = append(order, slices.DeleteFunc(slices.Clone(d.order), func(n cluster.MemberNo) bool { return !w.Members.Has(n) })...)
	names := standbyNames(w, order)
	if d.waits, d.order = w, order; !slices.Contains(d.accepted, names) {
		d.accepted = append(d.accepted, names)
	}
	rows, err := d.query(ctx, `select current_setting('synchronous_standby_names'), `+commitsWait)
	if err != nil { // the server may still be serving its clients, whose commits must not wait for a lost standby
		return errors.Join(err, d.reconfigure(ctx, setting{"synchronous_standby_names", names}))
	}
	if rows[0][0] != names || len(d.accepted) > 1 {
		if err := d.alter(ctx, setting{"synchronous_standby_names", names}); err != nil {
			return err
		}
		if d.accepted = []string{names}; len(order) > 0 {
			d.nudgeUntil = time.Now().Add(300 * time.Millisecond)
		}
	}
	if rows[0][1] != "t" && !d.Spec().Replication.Async() {
		return d.alter(ctx, setting{"synchronous_commit", "on"})
	}
	return nil
}

// barrierTime limits one attempt, because the caller must keep observing the standbys.
const barrierTime = 200 * time.Millisecond

// Barrier returns a position after which every commit waits as WaitFor has requested, or 0 if that is not in effect yet.
//
// Each WAL sender reloads the setting separately, and commits do not wait at all until the checkpointer has reloaded it, which can take
// seconds. So Barrier checks the priorities of the senders, and commits in a second session until it sees a commit wait.
func (d *Driver) Barrier(ctx context.Context) (native.Position, error) {
	attempt, cancel := context.WithTimeout(ctx, barrierTime)
	defer cancel()
	probing, stop := context.WithCancel(attempt) // the last commit may finish, because canceling it logs a warning
	done := make(chan struct{})
	go func() {
		defer close(done)
		probe, err := d.connect(attempt)
		if err != nil {
			return // the commits of clients are evidence too
		}
		defer hangUp(probe)
		for err == nil {
			if _, err = queryOn(attempt, probe, fmt.Sprintf(writeWAL, "on")); err == nil {
				err = pause(probing, time.Millisecond)
			}
		}
	}()
	defer func() { stop(); <-done }()
	var names []string
	for _, n := range d.order {
		names = append(names, standbyName(n, d.waits.Tenure))
	}
	sql := `select exists(select from pg_stat_get_activity(null) where wait_event = 'SyncRep') and not exists(select from pg_stat_replication
  where sync_priority <> coalesce(array_position(` + quoteSQL("{"+strings.Join(names, ",")+"}") + `::text[], application_name), 0)
  and application_name like 'hanode\_node%\_epoch%' and flush_lsn is not null);
select pg_current_wal_flush_lsn()`
	for attempt.Err() == nil {
		rows, err := d.query(ctx, sql)
		if err != nil {
			return 0, err
		}
		if rows[0][0] == "t" {
			return parseLSN(rows[1][0]), nil
		}
	}
	return 0, nil
}

// Checkpoint shortens the next shutdown. It is repeated once if clients had time to modify many more pages.
func (d *Driver) Checkpoint(ctx context.Context) error {
	connecting, cancel := context.WithTimeout(ctx, queryTimeout) // the postmaster may hang while its sessions answer
	defer cancel()
	c, err := d.connect(connecting)
	if err != nil {
		return err
	}
	defer hangUp(c)
	began := time.Now()
	if _, err = queryOn(ctx, c, "checkpoint"); err == nil && time.Since(began) > 200*time.Millisecond {
		_, err = queryOn(ctx, c, "checkpoint")
	}
	return err
}

// serverError reduces an error to the server's message, if it has one.
func serverError(err error) (*pgconn.PgError, bool) { return errors.AsType[*pgconn.PgError](err) }
