package lab

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/replication"
)

func (p *play) script(host, script string) string {
	p.Helper()
	out, err := p.runScript(p.ctx, host, script)
	p.must(err)
	return out
}

// rewinds runs hanode rewind to, and returns its result.
func (p *play) rewinds(host string, args ...string) (out api.Outcome) {
	p.Helper()
	b, err := p.command(p.ctx, host, append([]string{"rewind", "to", "--yes", "--json"}, args...)...)
	p.must(err)
	p.must(json.Unmarshal(b, &out))
	p.Log(out.Text)
	return out
}

func openRewindable(t *testing.T) *play {
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile, p.ledger = "wan", &ledger{mode: "sync", extra: rewindBlock} })
	p.must(p.await(p.ctx, ledgerName, "protected", time.Minute))
	p.must(p.awaitRestorePoints(p.ctx, ledgerName))
	return p
}

// TestPointInTimeRecovery follows docs/guides/rewind.md.
func TestPointInTimeRecovery(t *testing.T) {
	p := openRewindable(t)
	const show = "cd " + ledgerPath + "; ls -A; cat orders/* notes"
	shows := func(host, want string) {
		t.Helper()
		p.until(host+" shows "+want, time.Minute, func() bool { got, _ := p.runScript(p.ctx, host, show); return got == want })
	}
	good := p.script(nodeA, "cd "+ledgerPath+"; mkdir orders; echo 1 > orders/a; echo 2 > orders/b; echo good > notes; "+show)
	when, err := nextSecond(p.ctx)
	p.must(err)
	bad := p.script(nodeA, "cd "+ledgerPath+"; rm orders/a; echo bad > notes; touch later; "+show)

	plan, err := p.command(p.ctx, nodeB, "rewind", "to", ledgerName, when, "--plan")
	p.must(err)
	t.Logf("%s", plan)
	for _, want := range []string{"archive on a", "revert 1 file, recreate 1 and remove 1", "before-rewind-1", "No rewind of this service has been measured", "hanode rewind to ledger " + when} {
		p.check(strings.Contains(strings.Join(strings.Fields(string(plan)), " "), want), "the plan does not say %q", want)
	}
	p.refused(nodeB, api.ExitUsage, "--yes", "rewind", "to", ledgerName, when)
	p.refused(nodeB, api.ExitUsage, "earliest restore point", "rewind", "to", ledgerName, "2h ago", "--yes")
	p.refused(nodeB, api.ExitRefused, "no volumes", "rewind", "to", serviceName, when, "--yes")
	shows(nodeA, bad)

	out := p.rewinds(nodeB, ledgerName, when)
	p.check(out.To == nodeA && out.Rewound.Undo == "before-rewind-1" && len(out.Rewound.Missing) == 0, "the result is %+v, %+v", out, out.Rewound)
	p.check(p.script(nodeA, show) == good, "the active node does not have the restore point")
	shows(nodeB, good)

	// The undo, of a stopped service, from the other archive.
	p.must(p.await(p.ctx, ledgerName, "protected", time.Minute))
	_, err = p.command(p.ctx, nodeA, "service", "stop", ledgerName, "--yes")
	p.must(err)
	p.must(p.awaitRestorePoints(p.ctx, ledgerName))
	out = p.rewinds(nodeA, ledgerName, "before-rewind-1", "--node", nodeB)
	p.check(strings.Contains(out.Text, "still stopped") && out.Rewound.Undo == "before-rewind-2", "the result is %+v", out)
	shows(nodeA, bad)
	shows(nodeB, bad)
	_, err = p.command(p.ctx, nodeA, "service", "start", ledgerName)
	p.must(err)
}

func rewindPoints(t *testing.T) int {
	n, _ := strconv.Atoi(os.Getenv("HANODE_REWIND_POINTS"))
	if n <= 0 {
		t.Skip("run make test-rewind-databases")
	}
	return n
}

// The active node dies after the commit, and its successor's patch is damaged until the test repairs it.
func TestARewindThatFailsAfterAFailover(t *testing.T) {
	rewindPoints(t)
	p := openRewindable(t)
	const fill, sum = "head -c 150M /dev/urandom | dd of=" + ledgerPath + "/big bs=1M conv=notrunc,fsync 2>/dev/null; ", "cksum < " + ledgerPath + "/big"
	good := p.script(nodeA, fill+sum)
	_, err := p.command(p.ctx, nodeA, "rewind", "mark", ledgerName, "good")
	p.must(err)
	p.script(nodeA, fill+sum)
	p.must(p.awaitRestorePoints(p.ctx, ledgerName))
	_, err = p.command(p.ctx, nodeA, "pause", ledgerName, "--yes")
	p.must(err)
	ended := make(chan error, 1)
	go func() {
		_, err := p.command(p.ctx, nodeB, "rewind", "to", ledgerName, "good", "--yes")
		ended <- err
	}()
	patch := filepath.Join(p.backing(nodeB), "tree", replication.RewindDir, "patch")
	exists := func(path string) bool {
		for _, err := os.Stat(path); err != nil; _, err = os.Stat(path) {
			if len(ended) > 0 || sleep(p.ctx, time.Millisecond) != nil {
				return false
			}
		}
		return true
	}
	if !exists(filepath.Dir(patch)) {
		t.Fatalf("the rewind has ended: %v", <-ended)
	}
	p.refused(nodeB, api.ExitRefused, "is still in progress", "rewind", "to", ledgerName, "good", "--yes")
	p.refused(nodeB, api.ExitRefused, "is being rewound", "switchover", ledgerName, "--yes")
	if !exists(patch) {
		t.Fatalf("the rewind has ended: %v", <-ended)
	}
	p.must(p.host(nodeA).Die(p.ctx))
	flipBit(t, patch, 1<<20)
	_, err = p.runScript(p.ctx, nodeB, sum)
	p.check(err != nil && strings.Contains(err.Error(), "busy"), "a read on the standby: %v", err)
	_, err = p.command(p.ctx, nodeB, "resume", ledgerName)
	p.must(err)
	p.refusal(nil, <-ended)(api.ExitFailed, "the patch file is damaged")
	p.alarmed(nodeB, "rewind-failed", time.Minute)

	flipBit(t, patch, 1<<20)
	p.must(p.await(p.ctx, ledgerName, "active", 2*time.Minute))
	p.check(p.script(nodeB, sum) == good, "b does not have the restore point")
	p.check(strings.Contains(p.script(nodeB, "ip -o addr"), ledgerVIP), "b does not have the virtual IP")
	p.until("the alarm is cleared", time.Minute, func() bool { return p.ask(nodeB).alarm("rewind-failed") == "" })
}

// database is a program that keeps its files in /srv/db. Its client reads SQL from standard input.
type database struct {
	name, needs, server, signal, client string
	integrity, intact                   string // a statement, and a part of its result
}

func databases(p *product) []database {
	bin := postgres.Find()
	return []database{
		{"postgresql", bin + "/psql", fmt.Sprintf("exec %s %s --bin %s --data /srv/db/pg --port 5432", strings.Join(p.bed.self, " "), postgres.ServerCommand, bin), "INT",
			bin + "/psql -h 127.0.0.1 -U postgres -qAtX -v ON_ERROR_STOP=1",
			"create extension if not exists amcheck; select 'ok', bt_index_check('t_pkey', true);", "ok"},
		{"mariadb", "/usr/sbin/mariadbd", "[ -d /srv/db/my ] || mariadb-install-db --no-defaults --user=root --datadir=/srv/db/my --innodb-log-file-size=8M; " +
			"exec mariadbd --no-defaults --user=root --datadir=/srv/db/my --socket=/run/my.sock --skip-networking --innodb-log-file-size=8M --innodb-use-native-aio=0", "TERM",
			"mariadb --no-defaults -S /run/my.sock -NB test", "check table t extended;", "OK"},
		{"sqlite", "/usr/bin/sqlite3", "sqlite3 /srv/db/lite 'pragma journal_mode=wal'; exec sleep infinity", "TERM", "sqlite3 -bail /srv/db/lite", "pragma integrity_check;", "ok"},
	}
}

// A database commits numbered transactions, and is then rewound to random seconds. Each time it must recover, with exactly the transactions of that second.
func TestDatabasesOpenEveryRestorePoint(t *testing.T) {
	points := rewindPoints(t)
	for i, name := range []string{"postgresql", "mariadb", "sqlite"} {
		t.Run(name, func(t *testing.T) {
			p := openCluster(t, time.Duration(5+points)*time.Minute, func(p *product) { p.profile, p.bed.every = "wan", 200*time.Millisecond })
			db := databases(p.product)[i]
			if _, err := os.Stat(db.needs); err != nil {
				t.Skipf("%s is not installed", name)
			}
			p.product.more = fmt.Sprintf("service \"db\" {\n  nodes = [\"a\", \"b\"]\n%s  volume \"data\" {\n    path = \"/srv/db\"\n    mode = \"sync-on-fsync\"\n  }\n"+
				"  process \"db\" {\n    start = [\"/bin/sh\", \"-ec\", %q]\n    stop_signal = %q\n    stop_timeout = \"1m\"\n    ready = \"started\"\n  }\n}\n", rewindBlock, db.server, db.signal)
			p.must(p.apply(p.ctx))
			sql := func(text string) (out string) {
				p.until(name+" runs "+text, 2*time.Minute, func() bool {
					var err error
					out, err = p.runScript(p.ctx, nodeA, fmt.Sprintf("echo \"%s\" | %s", text, db.client))
					return err == nil
				})
				return out
			}
			p.must(p.await(p.ctx, "db", "protected", 2*time.Minute))
			sql("create table t (n int, i int, pad varchar(900), primary key (n, i)); create table total (n int); insert into total values (0);")
			p.must(p.awaitRestorePoints(p.ctx, "db"))
			_, err := nextSecond(p.ctx)
			p.must(err)
			first, seconds := time.Now().Unix()+1, int64(max(points, 5))
			// Each line has the seconds in which a transaction began and was acknowledged.
			log := strings.Fields(p.script(nodeA, fmt.Sprintf(`n=0; pad=$(printf %%0800d 0)
while began=$(date +%%s); [ $began -lt %d ]; do n=$((n+1))
  { echo 'begin;'; for i in $(seq 50); do echo "insert into t values ($n, $i, '$pad');"; done; echo "update total set n = $n; commit;"; } | %s >/dev/null
  echo $began $(date +%%s)
done`, first+seconds, db.client)))
			for _, offset := range rand.New(rand.NewPCG(1, 0)).Perm(int(seconds))[:points] {
				at := first + int64(offset)
				var before [2]int // transactions that began, and that were acknowledged
				for i, field := range log {
					if second, _ := strconv.ParseInt(field, 10, 64); second < at {
						before[i%2]++
					}
				}
				p.must(p.awaitRestorePoints(p.ctx, "db"))
				p.rewinds(nodeB, "db", time.Unix(at, 0).UTC().Format(time.RFC3339))
				var n, rows int
				fmt.Sscan(sql("select n from total; select count(*) from t;"), &n, &rows)
				check := sql(db.integrity)
				t.Logf("second %d: %d transactions (%d acknowledged, %d begun), %d rows, %s", offset, n, before[1], before[0], rows, check)
				p.check(n >= before[1] && n <= before[0] && rows == 50*n && strings.Contains(check, db.intact), "the restore point of second %d is wrong", offset)
			}
		})
	}
}
