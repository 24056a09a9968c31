package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/vishvananda/netns"

	"github.com/hanode/hanode/internal/api"
)

const (
	dbData     = "/plain/pg/data"
	dbPassword = `s3:c'r\et`
)

// dbBed is a cluster for PostgreSQL with a replication block. The first node has a database, and no service is applied yet.
type dbBed struct {
	*jobBed
	bin   string
	nodes []string
}

// newDBBed uses dir for the hosts' files, or memory if it is empty.
func newDBBed(t *testing.T, dir string, nodes ...string) *dbBed {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(found) == 0 {
		t.Skip("needs Debian's package postgresql")
	}
	b := newEmptyDBBed(t, dir, nodes...)
	b.bin = filepath.Dir(found[len(found)-1])
	for _, node := range nodes {
		b.on(node, "install -d -o postgres /plain/pg")
	}
	b.initDB(nodes[0])
	return b
}

// newEmptyDBBed has a password file, but no database.
func newEmptyDBBed(t *testing.T, dir string, nodes ...string) *dbBed {
	t.Helper()
	alongside(t)
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	s := parsed(t, fmt.Sprintf("service \"s\" {\n nodes = [\"%s\"]\n vip \"%s/24\" {}\n}\n", strings.Join(nodes, `", "`), jobVIP))
	trial := &tryout{Trial: Trial{Self: []string{filepath.Join(programs(t), "hanode"), "demo"}, Out: io.Discard}, spec: s, nets: networksOf(s), dir: dir}
	b := &dbBed{&jobBed{T: t, ctx: ctx, tryout: trial}, "", nodes}
	must(t, b.cast())
	t.Cleanup(func() {
		if b.product == nil {
			return
		}
		for _, node := range nodes {
			if h := b.bed.world.Host(b.host(node)); t.Failed() && h != nil {
				t.Logf("log of %s:\n%s", node, h.Tail("daemon", 5000))
			}
		}
		must(t, b.bed.world.Close())
	})
	must(t, b.open(ctx))
	b.shared = filepath.Join(b.bed.world.Dir(), "shared")
	must(t, errors.Join(os.Mkdir(b.shared, 0o755), os.WriteFile(filepath.Join(b.shared, "password"), []byte(dbPassword+"\r\n"), 0o600)))
	return b
}

func (b *dbBed) member(node string) trialMember {
	return b.members[slices.IndexFunc(b.members, func(m trialMember) bool { return m.name == node })]
}

func (b *dbBed) host(node string) string { return b.member(node).host }

func (b *dbBed) on(node, script string) string {
	b.Helper()
	return b.sh(b.host(node), script)
}

func (b *dbBed) initDB(node string) {
	b.Helper()
	b.on(node, asPostgres(b.bin+"/initdb --no-sync --wal-segsize="+b.segmentSize()+" -D "+dbData)+`
echo 'host postgres,replication hanode_replication samenet scram-sha-256
host all postgres all trust' >>`+dbData+`/pg_hba.conf
echo "listen_addresses = '*'
unix_socket_directories = '/tmp'" >>`+dbData+`/postgresql.conf
echo 'create table acks (id bigint primary key)' | (`+asPostgres(b.bin+"/postgres --single -D "+dbData+" postgres")+`)`)
}

func (b *dbBed) segmentSize() string {
	if b.dir != "" { // a benchmark
		return "16"
	}
	return "1"
}

// serviceSpec has keys in the replication block, and more blocks in the service.
func (b *dbBed) serviceSpec(profile, keys, more string) string {
	return b.specWith(profile, fmt.Sprintf(`replication {
    engine         = "postgres"
    data_directory = %q
    password_file  = %q
    %s
  }
  %s`, dbData, filepath.Join(b.shared, "password"), keys, more), "hot")
}

func (b *dbBed) specWith(profile, blocks, standby string) string {
	return fmt.Sprintf(`cluster {
  profile       = %q
  max_failovers = 100
}
service "db" {
  nodes = ["%s"]
  vip "%s/24" {}
  %s
  process "postgres" {
    start         = ["%s/postgres", "-D", %q]
    user          = "postgres"
    standby       = %q
    stop_signal   = "INT"
    start_timeout = "5m"
  }
  check "sql" {
    postgres = "host=/tmp user=postgres"
    timeout  = "5s"
  }
}
`, profile, strings.Join(b.nodes, `", "`), jobVIP, blocks, b.bin, dbData, standby)
}

func (b *dbBed) applySpec(text string, flags ...string) {
	b.Helper()
	file := filepath.Join(b.shared, "spec.hcl")
	must(b.T, os.WriteFile(file, []byte(text), 0o644))
	b.hanodeOK(append([]string{"apply", file, "--yes"}, flags...)...)
}

// running returns the host of a node that is switched on.
func (b *dbBed) running() string {
	for _, node := range b.nodes {
		if b.bed.world.Host(b.host(node)).Alive() {
			return b.host(node)
		}
	}
	b.Fatal("all nodes are off")
	return ""
}

func (b *dbBed) hanodeOK(args ...string) string {
	b.Helper()
	return b.ok(b.running(), args...)
}

// clusterStatus ignores the exit status, which is not 0 without a quorum.
func (b *dbBed) clusterStatus() *api.Status {
	b.Helper()
	st := new(api.Status)
	out, err := b.command(b.ctx, b.running(), "status", "--json")
	if json.Unmarshal(out, st) != nil {
		b.Fatal(err)
	}
	return st
}

func (b *dbBed) db() *api.Service {
	b.Helper()
	return cmp.Or(b.clusterStatus().Service("db"), new(api.Service))
}

// awaitDB waits for a state of the service, and shows the status if it does not come.
func (b *dbBed) awaitDB(what string, done func(*api.Service) bool) *api.Service {
	b.Helper()
	limit := time.Minute
	if b.dir != "" {
		limit *= 5
	}
	for end := time.Now().Add(limit); ; must(b.T, sleep(b.ctx, 200*time.Millisecond)) {
		if v := b.db(); done(v) {
			return v
		}
		if time.Now().After(end) {
			shown, _ := b.command(b.ctx, b.running(), "status", "db")
			b.Fatalf("timed out waiting until %s:\n%s", what, shown)
		}
	}
}

// awaitInSync waits until all nodes are in sync, and returns the active one.
func (b *dbBed) awaitInSync() string {
	b.Helper()
	return b.awaitDB("all nodes are in sync", func(v *api.Service) bool {
		streams := func(r api.DatabaseReplica) bool { return r.Member == v.Active || r.Lag != nil }
		return v.Protection == api.Protected && len(v.InSync) == len(b.nodes) &&
			(v.Replication == nil || !slices.ContainsFunc(v.Replication.Replicas, func(r api.DatabaseReplica) bool { return !streams(r) }))
	}).Active
}

func (b *dbBed) awaitActive(node string) {
	b.Helper()
	b.awaitDB(node+" is active", func(v *api.Service) bool { return v.Active == node && v.State == api.StateActive })
}

func (b *dbBed) awaitAlarm(code, words string) {
	b.Helper()
	b.awaitDB("the alarm "+code+" says "+words, func(*api.Service) bool {
		return slices.ContainsFunc(b.clusterStatus().Alarms, func(a api.Alarm) bool {
			return a.Code == code && strings.Contains(a.Text, words)
		})
	})
}

func (b *dbBed) kill(node string) { must(b.T, b.bed.world.Host(b.host(node)).Die(b.ctx)) }

func (b *dbBed) powerOn(node string) {
	b.Helper()
	b.powerOnAfter(node, "")
}

// powerOnAfter runs a script between the boot of a node and the start of hanode.
func (b *dbBed) powerOnAfter(node, script string) {
	b.Helper()
	must(b.T, b.bed.world.Host(b.host(node)).Start(b.ctx))
	must(b.T, b.boot(b.ctx, b.member(node)))
	if script != "" {
		b.on(node, script)
	}
	must(b.T, b.run(b.ctx, b.member(node)))
}

// reusePostmasterPID gives the PID in postmaster.pid to another process of the database's user.
var reusePostmasterPID = asPostgres("sleep 600 >/dev/null 2>&1 &") + ` sed -i "1s/.*/$!/" ` + dbData + "/postmaster.pid"

// signalDB sends a signal to the processes of PostgreSQL whose command line matches a pattern.
func (b *dbBed) signalDB(node, signal, pattern string) {
	b.Helper()
	b.on(node, fmt.Sprintf("pkill -%s -u postgres -f %q || true", signal, pattern))
}

// connect opens a connection from the client's network namespace. dial limits the TCP handshake, unless it is 0.
func (b *dbBed) connect(ctx context.Context, options string, dial time.Duration) (*pgconn.PgConn, error) {
	cfg, err := pgconn.ParseConfig("user=postgres sslmode=disable " + options)
	if err != nil {
		return nil, err
	}
	cfg.DialFunc = b.dialer(dial)
	return pgconn.ConnectConfig(ctx, cfg)
}

// dialer connects from the client's network namespace.
func (b *dbBed) dialer(timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (c net.Conn, err error) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread() // the thread exits with this goroutine
			var ns netns.NsHandle
			if ns, err = netns.GetFromPid(b.bed.world.Host(client).PID()); err != nil {
				return
			}
			defer ns.Close()
			if err = netns.Set(ns); err == nil {
				c, err = (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, address)
			}
		}()
		<-done
		return c, err
	}
}

// sql runs statements at an address, and returns the first column of the last result.
func (b *dbBed) sql(address string, within time.Duration, sql string) (column []string, err error) {
	ctx, cancel := context.WithTimeout(b.ctx, within)
	defer cancel()
	c, err := b.connect(ctx, "host="+address, 0)
	if err != nil {
		return nil, err
	}
	defer c.Close(ctx)
	results, err := c.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, row := range results[len(results)-1].Rows {
		column = append(column, string(row[0]))
	}
	return column, nil
}

func (b *dbBed) mustSQL(address, sql string) []string {
	b.Helper()
	column, err := b.sql(address, time.Minute, sql)
	must(b.T, err)
	return column
}

// ack is a commit that has returned to a client.
type ack struct {
	id           int64
	server       string // its start time, which differs between nodes and between runs
	began, ended time.Time
}

// writers commit rows, and judge the database only by what it has answered.
type writers struct {
	b    *dbBed
	sql  string
	stop func()
	next atomic.Int64
	mu   sync.Mutex
	acks []ack

	stored func(address string) []string // the IDs in a database other than PostgreSQL
}

// startWriters starts one client for each address. A client gives up on a commit after patience, and pauses between two commits.
func (b *dbBed) startWriters(patience, pause time.Duration, addresses ...string) *writers {
	return b.writersWith("", 0, patience, pause, addresses...)
}

// writersWith also runs other SQL in each transaction, and inserts the IDs after lastID.
func (b *dbBed) writersWith(sql string, lastID int64, patience, pause time.Duration, addresses ...string) *writers {
	ctx, cancel := context.WithCancel(b.ctx)
	var clients sync.WaitGroup
	w := &writers{b: b, sql: sql, stop: func() { cancel(); clients.Wait() }}
	w.next.Store(lastID)
	b.Cleanup(w.stop)
	for _, address := range addresses {
		clients.Go(func() {
			for ctx.Err() == nil {
				w.session(ctx, address, patience, pause)
				_ = sleep(ctx, max(20*time.Millisecond, 10*pause))
			}
		})
	}
	return w
}

// everywhere is the virtual IP, and the address of each node. A second primary would accept writes at the latter.
func (b *dbBed) everywhere() []string {
	addresses := []string{jobVIP}
	for _, node := range b.nodes {
		addresses = append(addresses, b.member(node).address)
	}
	return addresses
}

func (w *writers) session(ctx context.Context, address string, patience, pause time.Duration) {
	connecting, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := w.b.connect(connecting, "host="+address+" target_session_attrs=read-write", 100*time.Millisecond)
	if err != nil {
		return
	}
	defer c.Conn().Close()
	defer context.AfterFunc(ctx, func() { c.Conn().Close() })()
	for sleep(ctx, pause) == nil {
		a := ack{id: w.next.Add(1), began: time.Now()}
		// A deadline closes the connection. A cancel request would end the wait for the standby, and report success.
		_ = c.Conn().SetDeadline(a.began.Add(patience))
		results, err := c.Exec(context.Background(), w.sql+fmt.Sprintf("insert into acks values (%d) returning pg_postmaster_start_time()", a.id)).ReadAll()
		if err != nil {
			return
		}
		w.mu.Lock()
		a.ended, a.server = time.Now(), string(results[len(results)-1].Rows[0][0])
		w.acks = append(w.acks, a)
		w.mu.Unlock()
	}
}

func (w *writers) all() []ack {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acks[:len(w.acks):len(w.acks)]
}

// awaitCommits waits for commits that begin after this call.
func (w *writers) awaitCommits() {
	w.b.Helper()
	now := time.Now()
	w.b.until("clients commit", func() bool {
		acks := w.all()
		return len(acks) > 20 && acks[len(acks)-20].began.After(now)
	})
}

// longestGap is the longest time without a commit that ends after an instant.
func (w *writers) longestGap(since time.Time) (gap time.Duration) {
	acks := w.all()
	for i := len(acks) - 1; i > 0 && acks[i].ended.After(since); i-- {
		gap = max(gap, acks[i].ended.Sub(acks[i-1].ended))
	}
	return gap
}

// missing stops the writers, and returns the acknowledged commits that the database at an address does not have.
func (w *writers) missing(address string) (lost []ack) {
	w.b.Helper()
	w.stop()
	stored := map[string]bool{}
	if w.stored == nil {
		w.stored = func(address string) []string { return w.b.mustSQL(address, "select id from acks") }
	}
	for _, id := range w.stored(address) {
		stored[id] = true
	}
	return slices.DeleteFunc(slices.Clone(w.acks), func(a ack) bool { return stored[strconv.FormatInt(a.id, 10)] })
}

// judge fails the test if a commit is missing, or if a server has accepted a commit after its successor has completed one.
func (w *writers) judge() {
	w.b.Helper()
	if lost := w.missing(jobVIP); len(lost) > 0 || len(w.acks) == 0 {
		w.b.Fatalf("%d of %d acknowledged commits are missing: %+v", len(lost), len(w.acks), lost[:min(len(lost), 3)])
	}
	w.judgePrimaries()
	w.b.Logf("%d acknowledged commits, none missing", len(w.acks))
}

func (w *writers) judgePrimaries() {
	w.b.Helper()
	type term struct{ firstBegan, firstEnded, lastBegan time.Time }
	terms := map[string]term{}
	for _, a := range w.acks {
		t, known := terms[a.server]
		if !known {
			t = term{a.began, a.ended, a.began}
		}
		if a.began.After(t.lastBegan) {
			t.lastBegan = a.began
		}
		terms[a.server] = t
	}
	order := slices.SortedFunc(maps.Values(terms), func(a, b term) int { return a.firstBegan.Compare(b.firstBegan) })
	for i := 1; i < len(order); i++ {
		if order[i-1].lastBegan.After(order[i].firstEnded) {
			w.b.Errorf("two primaries accepted commits between %v and %v", order[i].firstEnded, order[i-1].lastBegan)
		}
	}
	w.b.Logf("%d primaries have accepted commits", len(order))
}
