package lab

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/api"
)

const recipeData = "/plain/db/data"

// recipe is a database with a built-in script, and a client for it.
type recipe struct {
	engine, program, user string
	options               string // added to the start command of the shipped example
	init                  string // creates the first node's data
	connect               func(b *dbBed, address string) (recipeClient, error)
}

type recipeClient interface {
	insert(id int64) (server string, err error)
	ids() ([]string, error)
	io.Closer
}

var (
	mariaDBRecipe = recipe{"mariadb", "/usr/sbin/mariadbd", "mysql", `"--datadir=` + recipeData + `", "--innodb-log-file-size=8M"`,
		`mariadb-install-db --user=mysql --skip-test-db --skip-name-resolve --innodb-log-file-size=8M --datadir=` + recipeData + ` >/dev/null
echo "flush privileges; create database app; create table app.acks (id bigint primary key); create user app; grant all on app.* to app;" | tr ';' '\n' | sed 's/.$/&;/' |
  mariadbd --user=mysql --bootstrap --innodb-log-file-size=8M --datadir=` + recipeData, connectMariaDB}
	redisRecipe = recipe{"redis", "/usr/bin/redis-server", "redis", `"--dir", "` + recipeData + `", "--bind", "*", "--logfile", "", "--include", "/plain/db/password.conf"`,
		"install -d -o redis " + recipeData + "; install -o redis /dev/null " + recipeData + "/appendonly.aof", connectRedis}
)

type mariaDBClient struct{ *sql.DB }

func connectMariaDB(b *dbBed, address string) (recipeClient, error) {
	cfg := mysql.NewConfig()
	cfg.User, cfg.DBName, cfg.Net, cfg.Addr, cfg.ReadTimeout, cfg.Logger = "app", "app", "tcp", address+":3306", 3*time.Second, new(mysql.NopLogger)
	cfg.DialFunc = b.dialer(100 * time.Millisecond)
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	return mariaDBClient{sql.OpenDB(connector)}, nil
}

// The result of "insert ... returning" is complete only when the commit has returned. A session that connected before hanode set
// server_id keeps the old value, so only the global one identifies the server.
func (c mariaDBClient) insert(id int64) (server string, err error) {
	column, err := c.column(fmt.Sprintf("insert into acks values (%d) returning concat(@@global.server_id, ' ', uuid_short() >> 24)", id))
	if err != nil {
		return "", err
	}
	return column[0], nil
}

func (c mariaDBClient) ids() ([]string, error) { return c.column("select id from acks") }

func (c mariaDBClient) column(query string) (values []string, err error) {
	rows, err := c.Query(query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		values = append(values, "")
		if err := rows.Scan(&values[len(values)-1]); err != nil {
			return nil, err
		}
	}
	return values, rows.Err()
}

type redisClient struct {
	net.Conn
	replies *bufio.Reader
}

func connectRedis(b *dbBed, address string) (recipeClient, error) {
	conn, err := b.dialer(100*time.Millisecond)(b.ctx, "tcp", address+":6379")
	if err != nil {
		return nil, err
	}
	c := redisClient{conn, bufio.NewReader(conn)}
	_, _ = c.call(fmt.Sprintf("auth %q", dbPassword)) // the next command fails too
	return c, nil
}

// call sends an inline command, and returns the words of its reply.
func (c redisClient) call(command string) (words []string, err error) {
	_ = c.SetDeadline(time.Now().Add(3 * time.Second))
	if _, err := fmt.Fprintf(c, "%s\r\necho END\r\n", command); err != nil {
		return nil, err
	}
	for {
		switch line, err := c.replies.ReadString('\n'); {
		case err != nil || line[0] == '-':
			return nil, fmt.Errorf("%s%v", line, err)
		case line == "END\r\n":
			return words, nil
		case !strings.ContainsAny(line[:1], "$*"):
			words = append(words, strings.Fields(line)...)
		}
	}
}

func (c redisClient) insert(id int64) (server string, err error) {
	words, err := c.call(fmt.Sprintf("sadd acks %d\r\ninfo server", id))
	return regexp.MustCompile(`run_id:\w+`).FindString(strings.Join(words, " ")), err
}

func (c redisClient) ids() ([]string, error) { return c.call("smembers acks") }

// start applies the shipped example with the lab's paths, and returns writers at every address once all nodes are in sync.
func (r recipe) start(t *testing.T, keys string, nodes ...string) (*dbBed, *writers) {
	if !isProgram(r.program) {
		t.Skip("needs Debian's package " + r.engine + "-server")
	}
	b := newEmptyDBBed(t, "", nodes...)
	for _, node := range nodes {
		b.on(node, fmt.Sprintf("install -d -m 755 /plain/db; cat >/plain/db/password.conf <<'END'\nrequirepass %q\nEND\nchmod 644 /plain/db/password.conf", dbPassword))
	}
	b.on(nodes[0], r.init)
	text := examples.Find(r.engine+"-replication").For(nodes, []string{jobVIP + "/24"})
	text = regexp.MustCompile(`data_directory = .*`).ReplaceAllLiteralString(text, fmt.Sprintf("data_directory = %q\n%s", recipeData, keys))
	text = regexp.MustCompile(`"/etc/\w+/replication.password"`).ReplaceAllLiteralString(text, `"`+filepath.Join(b.shared, "password")+`"`)
	text = strings.NewReplacer(`"/etc/redis/redis.conf"`, r.options, `"--skip-name-resolve"`, `"--skip-name-resolve", `+r.options, `service "`+r.engine, `service "db`).Replace(text)
	b.applySpec("cluster {\n profile = \"wan\"\n max_failovers = 100\n}\n" + text)
	b.awaitInSync()

	ctx, cancel := context.WithCancel(b.ctx)
	var clients sync.WaitGroup
	w := &writers{b: b, stop: func() { cancel(); clients.Wait() }, stored: func(address string) []string {
		c, err := r.connect(b, address)
		must(t, err)
		defer c.Close()
		ids, err := c.ids()
		must(t, err)
		return ids
	}}
	t.Cleanup(w.stop)
	for _, address := range b.everywhere() {
		clients.Go(func() {
			for sleep(ctx, 100*time.Millisecond) == nil {
				if c, err := r.connect(b, address); err == nil {
					w.insertUntilError(ctx, c)
				}
			}
		})
	}
	w.awaitCommits()
	return b, w
}

func (w *writers) insertUntilError(ctx context.Context, c recipeClient) {
	defer c.Close()
	for sleep(ctx, 10*time.Millisecond) == nil {
		a := ack{id: w.next.Add(1), began: time.Now()}
		server, err := c.insert(a.id)
		if err != nil {
			return
		}
		w.mu.Lock()
		a.ended, a.server = time.Now(), server
		w.acks = append(w.acks, a)
		w.mu.Unlock()
	}
}

func (r recipe) signal(b *dbBed, node, signal string) {
	b.Helper()
	b.on(node, fmt.Sprintf("pkill -%s -u %s -x %s", signal, r.user, filepath.Base(r.program)))
}

// lostBetween counts the missing commits, which must all have returned in this period.
func (w *writers) lostBetween(from, to time.Time) int {
	w.b.Helper()
	lost := w.missing(jobVIP)
	for _, a := range lost {
		if a.ended.Before(from) || a.ended.After(to) {
			w.b.Fatalf("%d commits are missing, and one has returned at %v, not between %v and %v", len(lost), a.ended, from, to)
		}
	}
	w.judgePrimaries()
	return len(lost)
}

// survivesMovesAndRestarts has only faults after which no engine may have lost a write.
func (r recipe) survivesMovesAndRestarts(t *testing.T, b *dbBed, w *writers) {
	step := func(what, active string, fault func()) {
		t.Helper()
		began := time.Now()
		fault()
		w.awaitCommits()
		if got := b.awaitInSync(); got != active {
			t.Fatalf("%s is active after %s", got, what)
		}
		w.awaitCommits()
		t.Logf("%s: no commit for %v", what, w.longestGap(began))
	}
	crash := func(node string) {
		drops := func() int {
			return strings.Count(b.hanodeOK("events", "-n", "500", "--json"), "continues without replicating")
		}
		before := drops()
		r.signal(b, node, "KILL")
		b.awaitDB("a has left the in-sync set", func(*api.Service) bool { return drops() > before })
	}
	step("a switchover", "b", func() { b.hanodeOK("switchover", "db", "--yes") })
	if sets := b.db().Replication.Divergent; len(sets) > 0 {
		t.Errorf("divergent data after a switchover: %+v", sets)
	}
	step("a crash of the primary", "b", func() { crash("b") })
	step("a crash of the standby", "b", func() { crash("a") })
	step("a stop and a start", "b", func() {
		b.hanodeOK("service", "stop", "db", "--yes")
		b.hanodeOK("service", "start", "db")
	})
	t.Log(b.hanodeOK("status", "db"))
	for _, node := range b.nodes {
		if log := b.bed.world.Host(b.host(node)).Tail("daemon", 1<<24); strings.Contains(log, dbPassword[:4]) {
			t.Errorf("the log of %s contains the password", node)
		}
	}
}

func TestReplicationOfMariaDBLosesNoCommit(t *testing.T) {
	r := mariaDBRecipe
	b, w := r.start(t, "", "a", "b")
	r.survivesMovesAndRestarts(t, b, w)

	// The standby has received commits that it cannot replay yet, and the primary has some that never returned.
	b.on("a", `setsid mariadb -e "lock table app.acks read; do sleep(3)" >/dev/null 2>&1 &`)
	w.awaitCommits()
	// The writers may be waiting for commits that the standby already has, so another client makes one that it does not get.
	late, err := r.connect(b, jobVIP)
	must(t, err)
	defer late.Close()
	must(t, b.bed.world.Isolate(b.ctx, b.host("b"), client))
	b.until("only b has a commit", func() bool {
		go late.insert(-1)
		ids, _ := late.ids()
		return slices.Contains(ids, "-1")
	})
	b.kill("b")
	must(t, b.bed.world.Heal(b.ctx))
	w.awaitCommits()
	b.powerOn("b")
	b.awaitInSync()
	b.awaitAlarm("divergent", recipeData+".hanode/divergent/data-")

	began := time.Now()
	b.kill("a")
	w.awaitCommits()
	t.Logf("a dead primary: no commit for %v", w.longestGap(began))
	w.judge()
}

func TestReplicationOfMariaDBPromotesNoRestartedStandby(t *testing.T) {
	longReplicationTest(t)
	r := mariaDBRecipe
	b, w := r.start(t, "", "a", "b")
	b.on("b", `setsid mariadb -e "lock table app.acks read; do sleep(60)" >/dev/null 2>&1 &`)
	w.awaitCommits()
	w.awaitCommits()
	b.kill("a")
	r.signal(b, "b", "KILL") // its next start discards the relay log
	before := len(w.all())
	b.awaitDB("b reports its restart", func(v *api.Service) bool {
		return strings.Contains(v.Replication.Replica("b").Why, "may have lost what it had received")
	})
	if must(t, sleep(b.ctx, 4*time.Second)); len(w.all()) > before+len(b.everywhere()) {
		t.Fatal("b has taken over with outdated data")
	}
	b.powerOn("a")
	w.awaitCommits()
	b.awaitInSync()
	w.judge()
}

func TestReplicationOfMariaDBInModeStrictNeverCommitsAlone(t *testing.T) {
	longReplicationTest(t)
	b, w := mariaDBRecipe.start(t, `mode = "strict"`, "a", "b")
	b.on("b", `setsid mariadb -e "lock table app.acks read; do sleep(3)" >/dev/null 2>&1 &`) // b is promoted with commits to replay
	w.awaitCommits()
	b.kill("a")
	before := len(w.all())
	b.awaitAlarm("commits-blocked", "db")
	if got := len(w.all()) - before; got > len(b.everywhere()) {
		t.Errorf("%d commits have returned without a standby", got)
	}
	// Three commits form a group, and the first session is killed.
	if out := b.on("b", `mariadb -e "set global binlog_commit_wait_count = 100, binlog_commit_wait_usec = 500000"
for id in 1 2 3; do timeout 3 mariadb -e "insert into app.acks values (-$id)" 2>/dev/null && echo "returned $id" & sleep 0.1; done; sleep 1
mariadb -Ne "select concat('kill ', id, ';') from information_schema.processlist where user = 'app' or info like 'insert%(-1)'" | mariadb -f
wait; mariadb -e "set global binlog_commit_wait_count = 0"`); strings.Contains(out, "returned") {
		t.Errorf("the end of one session has acknowledged others:\n%s", out)
	}
	b.powerOn("a")
	w.awaitCommits()
	w.judge()
}

func TestReplicationOfMariaDBRepairsAStandbyThatCannotContinue(t *testing.T) {
	longReplicationTest(t)
	b, w := mariaDBRecipe.start(t, "", "a", "b")
	repaired := func(saved int) {
		t.Helper()
		b.awaitDB("b was saved", func(v *api.Service) bool { return len(v.Replication.Divergent) == saved })
		b.awaitInSync()
		w.awaitCommits()
	}
	b.on("a", `mariadb -e "use app; create table t (id int primary key, s text); create table gone (n int); create view v as select * from gone; drop table gone
  ; create table h (n int) with system versioning; insert into h values (1); update h set n = 2; set gtid_domain_id = 7; create table f (n float)"`)
	b.until("b has the table", func() bool { return strings.Contains(b.on("b", "mariadb -e 'show tables from app'"), "v") })
	b.on("b", `mariadb -e "set sql_log_bin = 0; insert into app.t values (1, '')"`)
	b.on("a", `mariadb -e "insert into app.t values (1, '
logged: x[\$(touch /tmp/injected)]
')"`)
	b.awaitAlarm("replication-failed", "would round the FLOAT column app.f.n")
	b.on("a", `mariadb -e "alter table app.f modify n double"`)
	repaired(1)
	if got := b.on("b", `mariadb -Ne "select count(*) from app.h for system_time all"`); got != "2" {
		t.Errorf("the clone has %s versions of a row", got)
	}
	b.on("b", "test ! -e /tmp/injected")
	b.on("a", `mariadb -e "reset master"`)
	repaired(2)

	b.on("b", `mariadb -e "stop slave; set global replicate_ignore_db = 'app'"`)
	b.awaitAlarm("replication-failed", "a filter would keep commits from the standby")
	b.on("b", `mariadb -e "set global replicate_ignore_db = ''"`)
	repaired(3)

	b.on("b", `setsid mariadb -e "lock table app.acks read; do sleep(600)" >/dev/null 2>&1 &`) // it must not delay the promotion
	w.awaitCommits()
	b.kill("a")
	w.awaitCommits()
	w.judge()
}

func TestReplicationOfMariaDBDistrustsAStandbyThatSkippedCommits(t *testing.T) {
	longReplicationTest(t)
	b, w := mariaDBRecipe.start(t, "", "a", "b")
	b.on("a", `mariadb -e "set gtid_domain_id = 7, gtid_seq_no = 1000000; create table app.once (n int)"`) // the second clone has this commit only from the first
	for i, statements := range []string{
		"set global replicate_ignore_table = 'app.acks'; start slave sql_thread; do sleep(0.05); stop slave sql_thread; set global replicate_ignore_table = ''",
		"set global sql_slave_skip_counter = 1",
	} {
		b.on(otherNode(b.awaitInSync()), `mariadb -e "stop slave sql_thread; `+statements+`; start slave sql_thread"`)
		b.awaitDB("the standby was saved", func(v *api.Service) bool { return len(v.Replication.Divergent) == i+1 })
		b.awaitInSync()
		b.hanodeOK("switchover", "db", "--yes")
		w.awaitCommits()
	}
	b.kill(b.awaitInSync())
	w.awaitCommits()
	w.judge()
}

func TestReplicationOfRedisLosesNothingInMovesAndRestarts(t *testing.T) {
	b, w := redisRecipe.start(t, "", "a", "b")
	redisRecipe.survivesMovesAndRestarts(t, b, w)
	w.judge()
}

func TestReplicationOfRedisBoundsTheLoss(t *testing.T) {
	longReplicationTest(t)
	r := redisRecipe
	b, w := r.start(t, `max_lag = "1s"`, "a", "b", "c")
	began := time.Now()
	b.kill("a")
	w.awaitCommits()
	t.Logf("a dead primary: no write for %v", w.longestGap(began))
	b.powerOn("a")
	primary := b.awaitInSync()

	// Standbys that are too far behind are not promoted.
	for _, node := range b.nodes {
		if node != primary {
			r.signal(b, node, "STOP")
			b.awaitDropped(node)
		}
	}
	b.kill(primary)
	for _, node := range b.nodes {
		if node != primary {
			r.signal(b, node, "CONT")
		}
	}
	b.staysDown(w)
	b.powerOn(primary)
	w.awaitCommits()
	b.awaitInSync()
	t.Logf("%d writes were lost", w.lostBetween(began.Add(-4*time.Second), began.Add(time.Second)))
}

func TestReplicationOfRedisMeasuresLagAfterAPowerLossOfThePrimary(t *testing.T) {
	longReplicationTest(t)
	b, w := redisRecipe.start(t, `max_lag = "1s"`, "a", "b")
	blackhole := "ip rule add to " + b.member("b").address + " ipproto tcp sport 6379 blackhole"
	w.awaitCommits()
	b.on("a", blackhole) // b's connection then outlives a's reboot
	b.awaitDropped("b")
	w.stop()
	b.kill("a")
	b.powerOn("a")
	b.awaitActive("a")
	b.awaitInSync()
	b.on("a", blackhole)
	c, err := connectRedis(b, jobVIP)
	must(t, err)
	defer c.Close()
	_, err = c.insert(-1)
	must(t, err)
	began := time.Now()
	if b.awaitDropped("b"); time.Since(began) > 4*time.Second {
		t.Errorf("b stayed in sync for %v without the write", time.Since(began))
	}
}
