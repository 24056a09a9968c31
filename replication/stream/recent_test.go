package stream

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal/disk"
)

func writeRecord(t *testing.T, seq uint64, size int) []byte {
	t.Helper()
	op := replication.Op{Kind: replication.Write, Volume: 1, ID: 10, Data: bytes.Repeat([]byte{byte(seq)}, size)}
	b, err := replication.AppendRecord(nil, cluster.Position{Epoch: 1, Gen: 1, Seq: seq}, &op)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The producer reuses its buffer and leaves records out. The consumer skips records, and keeps each chunk while more arrive.
func TestRecentReturnsExactlyTheRequestedRecords(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 28))
	var r recent
	var held chunk
	records, buf, from, hits := [][]byte{nil}, make([]byte, frameHead), uint64(1), 0
	for step := range 1500 {
		last := uint64(len(records) - 1)
		if random.IntN(2) == 0 || step%500 < 100 {
			buf = buf[:frameHead]
			for range 1 + random.IntN(3) {
				size := random.IntN(5000)
				if random.IntN(20) == 0 {
					size = adoptFrom
				}
				records = append(records, writeRecord(t, uint64(len(records)), size))
				buf = append(buf, records[len(records)-1]...)
			}
			if random.IntN(10) > 0 {
				buf = r.add(buf, last+1, uint64(len(records)-1))
			}
			if n := len(r.chunks) + len(r.free); n > recentChunks+1 {
				t.Fatalf("step %d: %d buffers", step, n)
			}
			continue
		}
		if held.buf != nil && !bytes.Equal(held.records(), bytes.Join(records[held.first:held.last+1], nil)) {
			t.Fatalf("step %d: records %d to %d differ", step, held.first, held.last)
		}
		r.release(held)
		upto := last - uint64(random.IntN(2))
		var ok bool
		if held, ok = r.take(from, upto); !ok {
			from = min(from+1+uint64(random.IntN(4)), last+1)
			continue
		}
		if held.first != from || held.last < from || held.last > upto {
			t.Fatalf("step %d: got records %d to %d for %d to %d", step, held.first, held.last, from, upto)
		}
		from, hits = held.last+1, hits+1
	}
	if hits < 100 {
		t.Errorf("only %d requests were served", hits)
	}
}

func TestTruncatingTheJournalDropsRecentRecords(t *testing.T) {
	d := &newGroup(t, 1).nodes[0].s.disk
	for name, truncate := range map[string]func() error{
		"cut":   func() error { return d.cutJournal(0) },
		"reset": func() error { return d.resetJournal(cluster.Position{}) },
	} {
		d.recent.addCopy(writeRecord(t, 1, 10), 1, 1)
		if err := truncate(); err != nil {
			t.Fatal(err)
		}
		if _, ok := d.recent.take(1, 1); ok {
			t.Errorf("a record could still be applied after a %s", name)
		}
	}
}

// readCounter counts the bytes that are read from journal segments.
type readCounter struct {
	disk.OS
	bytes atomic.Int64
}

type countedFile struct {
	disk.File
	bytes *atomic.Int64
}

func (c *readCounter) Open(name string) (disk.File, error) {
	f, err := c.OS.Open(name)
	return countedFile{f, &c.bytes}, err
}

func (c *readCounter) Create(name string) (disk.File, error) {
	f, err := c.OS.Create(name)
	return countedFile{f, &c.bytes}, err
}

func (f countedFile) ReadAt(b []byte, off int64) (int, error) {
	f.bytes.Add(int64(len(b)))
	return f.File.ReadAt(b, off)
}

// restartWithoutCheckpoints restarts the nodes so that nothing syncs or empties caches in the background.
func (g *group) restartWithoutCheckpoints() {
	for _, n := range g.nodes {
		n.stop()
		n.tweak = func(c *Config) { c.Checkpoint = time.Hour }
		n.start()
	}
}

func TestStreamedRecordsAreNotReadBackFromTheJournal(t *testing.T) {
	g := newGroup(t, 2, insync.SyncOnFsync)
	var reads [2]readCounter
	for i, n := range g.nodes {
		n.disk = &reads[i]
	}
	g.restartWithoutCheckpoints()
	s := g.lead(1)
	g.awaitInSync(1, 2)
	s.mu.Lock()
	f := s.followers.all[0]
	s.mu.Unlock()
	const writes, size = 10, 600 << 10
	f.wmu.Lock() // the flusher leaves the records to the feeder
	for i := range reads {
		reads[i].bytes.Store(0)
	}
	for i := range writes {
		if err := g.nodes[0].write(1, replication.FileID(10+i), 0, strings.Repeat(string(rune('a'+i)), size)); err != nil {
			t.Error(err)
		}
	}
	f.wmu.Unlock()
	g.sameTrees(1, 2)
	for i := range reads {
		if n := reads[i].bytes.Load(); n > writes*size/2 {
			t.Errorf("node %d read %d bytes from its journal for %d bytes of writes", i+1, n, writes*size)
		}
	}
}
