package stream

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal/disk"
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

// stallingDisk has slow syncs, which do not finish while stall is locked.
type stallingDisk struct {
	disk.OS
	stall   sync.RWMutex
	waiting atomic.Int32
}

type stallingFile struct {
	disk.File
	d *stallingDisk
}

func (d *stallingDisk) Open(name string) (disk.File, error) {
	f, err := d.OS.Open(name)
	return stallingFile{f, d}, err
}

func (d *stallingDisk) Create(name string) (disk.File, error) {
	f, err := d.OS.Create(name)
	return stallingFile{f, d}, err
}

func (f stallingFile) Sync() error {
	time.Sleep(2 * quickSync)
	f.d.waiting.Add(1)
	defer f.d.waiting.Add(-1)
	f.d.stall.RLock()
	defer f.d.stall.RUnlock()
	return nil
}

func TestAWriteThatCarriesASyncDoesNotWaitForAnEarlierOne(t *testing.T) {
	g, d := newGroup(t, 2), new(stallingDisk)
	g.nodes[1].disk = d
	g.restartWithoutCheckpoints()
	s := g.lead(1)
	g.awaitInSync(1, 2)
	commit := func() time.Duration {
		s.mu.Lock()
		s.log.syncs = syncPredictor{watched: writeRun{volume: 1, id: 10}, period: 1, confidence: mostConfidence}
		s.mu.Unlock()
		began := time.Now()
		if err := g.nodes[0].write(1, 10, 0, "x"); err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	commit()
	if err := s.Log(1).Sync(); err != nil { // the standby now knows that its disk is slow
		t.Fatal(err)
	}
	d.stall.Lock()
	defer d.stall.Unlock()
	commit()
	eventually(t, "the standby is syncing", func() bool { return d.waiting.Load() > 0 })
	tier.AtMost(t, "a write", max(commit(), commit(), commit()), beatEvery/2) // if they need a heartbeat, one waits for a whole interval
	if !g.inSync().Has(2) {
		t.Errorf("the in-sync set is %v", g.inSync())
	}
}
