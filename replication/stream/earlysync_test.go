package stream

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

func TestSyncPredictor(t *testing.T) {
	const fast, slow = 100 * time.Microsecond, 5 * time.Millisecond
	mostly := strings.Repeat("a.", 9) + "ab."
	for _, c := range []struct {
		name, program string // a letter is a write to that file, and a period is a sync
		disk          time.Duration
		want          string // the writes that carry a sync are in upper case
	}{
		{"a log", "a.", slow, "A."},
		{"a log with headers", "aaaa.", slow, "aaaA."},
		{"a log and a table", "ba.bba.", slow, "bA.bbA."},
		{"two syncs", "a..", slow, "A.."},
		{"no syncs", "a", fast, "a"},
		{"varying transactions", "a.aa.aaa.", fast, "a.aa.aaa."},
		{"alternating files", "a.b.", fast, "a.b."},
		{"rare misses on a fast disk", mostly, fast, strings.ReplaceAll(mostly, "a", "A")},
		{"rare misses on a slow disk", mostly, slow, mostly},
	} {
		var p syncPredictor
		var seq uint64
		var got []byte
		for range 200 {
			got = []byte(c.program)
			for i, step := range got {
				if step == '.' {
					p.synced(seq)
					p.timed(c.disk)
				} else if seq++; p.submitted(&replication.Op{Kind: replication.Write, Volume: 1, ID: replication.FileID(step)}, seq) {
					got[i] -= 'a' - 'A'
				}
			}
		}
		if string(got) != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestTheStandbySyncsACommitBeforeTheProgramAsks(t *testing.T) {
	for _, mode := range []insync.Mode{insync.Sync, insync.SyncOnFsync} {
		g := newGroup(t, 2, mode)
		g.restartWithoutCheckpoints()
		s, active, standby := g.lead(1), g.nodes[0], g.nodes[1]
		g.awaitInSync(1, 2)
		for i := range int64(mostConfidence) {
			if err := errors.Join(active.write(1, 10, i, "x"), s.Log(1).Sync()); err != nil {
				t.Fatal(err)
			}
			if last := active.j.Last().Seq; active.j.Durable() < last || standby.j.Durable() < last {
				t.Fatalf("mode %v: the sync returned before record %d was on both disks", mode, last)
			}
		}
		for _, data := range []string{"y", "z"} { // at most one of them wakes the applier, and the other waits for a tick
			if err := active.write(1, 10, 0, data); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the standby has synced the write", func() bool { return standby.j.Durable() == active.j.Last().Seq })
			g.sameTrees(1, 2)
			if err := s.Log(1).Sync(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
