package server

import (
	"bufio"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// The active is killed while SQLite commits in WAL mode. The standby must have every acknowledged
// transaction, also with the open modes of kernels before 6.6 on either side.
func TestSQLiteInWALModeSurvivesAFailover(t *testing.T) {
	mostlyWaits(t)
	if _, err := exec.LookPath("sqlite3"); err != nil {
		t.Skip("needs sqlite3")
	}
	for _, c := range []struct {
		name, mode string
		cached     [3]bool // by member number
	}{
		{"old kernels", "sync-on-fsync", [3]bool{1: true, 2: true}},
		{"to an old kernel", "sync", [3]bool{2: true}},
		{"from an old kernel", "sync", [3]bool{1: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newStoppedWorld(t, 1, c.mode)
			w.idle, w.more = true, func(n *crashNode, s *Start) { s.CachedWriters = c.cached[n.no] }
			a, b := w.nodes[1], w.nodes[2]
			for _, n := range []*crashNode{a, b} {
				if w.start(n); c.cached[n.no] && !w.statusOf(n).Volumes[0].CachedWriters {
					t.Fatalf("%s does not report cached writers", n.name)
				}
			}
			w.promote(a, false)
			w.awaitInSync()
			acknowledged := commitUntilKilled(t, a.base+"/mnt/db", func() { w.kill(a) })
			w.promote(b, false)
			query := fmt.Sprintf("pragma journal_mode; pragma integrity_check; select count(*) from t where n <= %d; insert into t values (0, 0)", acknowledged)
			out, err := exec.Command("sqlite3", b.base+"/mnt/db", query).CombinedOutput()
			if want := fmt.Sprintf("wal\nok\n%d\n", acknowledged); err != nil || string(out) != want {
				t.Errorf("the new active answers %q (%v), want %q", out, err, want)
			}
		})
	}
}

// commitUntilKilled inserts numbered rows, calls kill in the middle of that, and returns the last row that was acknowledged.
func commitUntilKilled(t *testing.T, db string, kill func()) (acknowledged int) {
	const killAt, rows = 60, 20000
	var script, errs strings.Builder
	script.WriteString("pragma journal_mode=wal; pragma synchronous=full; pragma wal_autocheckpoint=25; create table t(n, v);\n")
	for n := 1; n <= rows; n++ {
		fmt.Fprintf(&script, "insert into t values (%d, randomblob(3000));\n.print row %d\n", n, n)
	}
	cmd := exec.Command("sqlite3", "-bail", db)
	cmd.Stdin, cmd.Stderr = strings.NewReader(script.String()), &errs
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if row, ok := strings.CutPrefix(lines.Text(), "row "); ok {
			if acknowledged, _ = strconv.Atoi(row); acknowledged == killAt {
				kill()
			}
		}
	}
	if err := cmd.Wait(); err == nil || acknowledged < killAt {
		t.Fatalf("sqlite3 must commit until the kill and then fail; it ended after %d rows: %v: %s", acknowledged, err, &errs)
	}
	return acknowledged
}
