package lab

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/hanode/hanode/internal/api"
)

// dbReport is a situation from the tracker of another cluster manager for PostgreSQL.
type dbReport struct {
	address   string
	situation string

	third    bool   // the service also has the node c
	keys     string // in the replication block
	blocks   string // in the service
	settings string // in postgresql.conf
	prepare  func(*dbBed)

	// replay begins with a as the primary and all nodes in sync. Afterwards all nodes must get in sync again, with every acknowledged commit.
	replay func(*reportBed)
}

const noRestarts = "on_failure {\n restarts = 0\n}"

func TestReplicationInSituationsFromBugReports(t *testing.T) {
	longReplicationTest(t)
	for _, report := range dbReports {
		path := strings.Split(report.address, "/")
		t.Run(path[4]+"-"+path[6], func(t *testing.T) {
			nodes := []string{"a", "b"}
			if report.third {
				nodes = append(nodes, "c")
			}
			b := newDBBed(t, "", nodes...)
			t.Log(report.address, report.situation)
			b.on("a", "cat >>"+dbData+"/postgresql.conf <<'END'\n"+report.settings+"\nEND")
			if report.prepare != nil {
				report.prepare(b)
			}
			b.applySpec(b.serviceSpec("wan", report.keys, report.blocks))
			b.awaitInSync()
			r := &reportBed{b, b.startWriters(3*time.Second, 10*time.Millisecond, b.everywhere()...)}
			r.w.awaitCommits()
			report.replay(r)
			b.awaitInSync()
			r.w.awaitCommits()
			r.w.judge()
		})
	}
}

// reportBed is a running database with clients.
type reportBed struct {
	*dbBed
	w *writers
}

// value runs SQL on a node, and returns the first value of the result.
func (r *reportBed) value(node, sql string) string {
	r.Helper()
	if column := r.mustSQL(r.member(node).address, sql); len(column) > 0 {
		return column[0]
	}
	return ""
}

// awaitValue waits until a query on a node returns a row.
func (r *reportBed) awaitValue(node, sql string) (value string) {
	r.Helper()
	r.awaitDB(node+" has a row for: "+sql, func(*api.Service) bool {
		column, _ := r.sql(r.member(node).address, time.Second, sql)
		value = strings.Join(column, " ")
		return len(column) > 0
	})
	return value
}

// session opens a connection that stays open until the end of the test.
func (r *reportBed) session(node, options string) (*pgconn.PgConn, error) {
	c, err := r.connect(r.ctx, "host="+r.member(node).address+" "+options, time.Second)
	if err == nil {
		r.Cleanup(func() { c.Conn().Close() })
	}
	return c, err
}

// useUpConnections connects until the server refuses, and returns a function that disconnects.
func (r *reportBed) useUpConnections(node string) (release func()) {
	r.Helper()
	var open []*pgconn.PgConn
	for refused := 0; refused < 20; { // other clients come and go
		if c, err := r.session(node, ""); err == nil {
			open = append(open, c)
		} else if refused++; !strings.Contains(err.Error(), "53300") {
			r.Fatal(err)
		}
	}
	return func() {
		for _, c := range open {
			c.Conn().Close()
		}
	}
}

func (r *reportBed) signalPostmaster(node, signal string) {
	r.Helper()
	r.on(node, "kill -"+signal+" $(head -1 "+dbData+"/postmaster.pid)")
}

// failOverDiverged switches a off while it has a commit that b has not received.
func (r *reportBed) failOverDiverged() {
	r.Helper()
	must(r.T, r.bed.world.Cut(r.ctx, r.host("a"), r.host("b")))
	_, _ = r.sql(r.member("a").address, 200*time.Millisecond, "insert into acks values (-1)") // it waits for b
	r.kill("a")
	must(r.T, r.bed.world.Heal(r.ctx))
	r.awaitActive("b")
	r.w.awaitCommits()
}

// rewinds switches a diverged node on, which must rejoin without a clone.
func (r *reportBed) rewinds(node string) {
	r.Helper()
	r.powerOnAfter(node, "stat -c %i "+dbData+" >/plain/inode")
	r.awaitInSync()
	if r.inode(node) != r.on(node, "cat /plain/inode") {
		r.Errorf("%s was cloned instead of being rewound", node)
	}
}

// switchesOverAtTheTimeout expects a shutdown to take the default stop_timeout. Killing the primary earlier could leave a gap in its WAL archive.
func (r *reportBed) switchesOverAtTheTimeout() {
	r.Helper()
	began := time.Now()
	r.hanodeOK("switchover", "db", "--to", "b", "--yes")
	r.w.awaitCommits()
	if gap := r.w.longestGap(began); gap > 35*time.Second {
		r.Errorf("the switchover interrupted commits for %s", gap)
	}
}

// awaitStatus waits until hanode status shows these words.
func (r *reportBed) awaitStatus(words string) {
	r.Helper()
	r.awaitDB("the status says "+words, func(*api.Service) bool {
		shown, _ := r.command(r.ctx, r.running(), "status", "db")
		return strings.Contains(strings.Join(strings.Fields(string(shown)), " "), words)
	})
}

func (r *reportBed) awaitState(node, state string) {
	r.Helper()
	r.awaitDB(node+" is "+state, func(v *api.Service) bool { return replicaIs(v, node, state) })
}

func replicaIs(v *api.Service, node, state string) bool {
	return v.Replication != nil && slices.ContainsFunc(v.Replication.Replicas, func(d api.DatabaseReplica) bool { return d.Member == node && d.State == state })
}

// staysPrimary fails if the server on a is replaced or restarted during a fault.
func (r *reportBed) staysPrimary(fault func()) {
	r.Helper()
	const started = "select pg_postmaster_start_time()"
	before := r.value("a", started)
	if fault(); r.awaitInSync() != "a" || r.value("a", started) != before {
		r.Errorf("the primary was moved or restarted:\n%s", r.hanodeOK("explain", "db"))
	}
}

// receiveWAL starts pg_receivewal on a, and returns its PID. It acknowledges WAL as a synchronous standby does.
func (r *reportBed) receiveWAL(name string) (pid string) {
	r.Helper()
	r.on("a", "install -d -o postgres /plain/received")
	r.background(r.host("a"), "echo $$ >/plain/receiver.pid; "+strings.Replace(asPostgres(
		fmt.Sprintf("%s/pg_receivewal --synchronous -D /plain/received -d 'host=/tmp application_name=%s'", r.bin, name)), "setpriv", "exec setpriv", 1))
	r.awaitValue("a", "select 1 from pg_stat_replication where client_addr is null and flush_lsn is not null")
	return r.on("a", "cat /plain/receiver.pid")
}

// stallReceiver stops the WAL receiver of a standby, and returns its PID.
func (r *reportBed) stallReceiver(node string) (pid string) {
	r.Helper()
	pid = r.awaitValue(node, "select pid from pg_stat_wal_receiver")
	r.on(node, "kill -STOP "+pid)
	return pid
}

// writeWAL writes about 40 MB of WAL and a checkpoint in each round.
func (r *reportBed) writeWAL(rounds int) {
	r.Helper()
	for range rounds {
		r.mustSQL(jobVIP, "drop table if exists filler; create table filler as select repeat('x', 1000) from generate_series(1, 40000); checkpoint")
	}
}

func (r *reportBed) wait(d time.Duration) { must(r.T, sleep(r.ctx, d)) }
