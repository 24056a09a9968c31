package intent

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, seed uint64) (*faultfs.FS, *Log) {
	fs := faultfs.New(seed)
	must(t, fs.MakeDir("/j"))
	must(t, fs.SyncDir("/"))
	l, err := Create(fs, "/j")
	must(t, err)
	return fs, l
}

var data = make([]byte, replication.MaxData)

func write(id replication.FileID, off int64, n int) *replication.Op {
	return &replication.Op{Kind: replication.Write, Volume: 1, ID: id, Off: off, Data: data[:n]}
}

func randomOp(r *rand.Rand, files int) *replication.Op {
	op := write(replication.FileID(r.IntN(2)<<32+r.IntN(files)), r.Int64N(1<<(10+r.IntN(53))), 1+r.IntN(len(data)))
	op.Volume = uint8(1 + r.IntN(3))
	switch r.IntN(100) {
	case 0:
		op.Kind = replication.Create
	case 1, 2:
		op.Kind, op.Valid, op.Len = replication.SetAttr, replication.ValidSize, op.Off
	case 3, 4:
		op.Kind, op.Len = replication.Fallocate, 1+r.Int64N(endOfFile-op.Off)
	}
	return op
}

func covered(ranges []Range, op *replication.Op) bool {
	r, changes := Of(op)
	return !changes || slices.ContainsFunc(ranges, func(e Range) bool { return e.contains(&r) })
}

// Whenever the power fails, the log is either unreadable, or covers every applied operation whose record may be lost.
func TestTheLogCoversWhatTheJournalMayLose(t *testing.T) {
	unreadable := 0
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 1))
		fs, l := create(t, seed)
		fs.CutAt(fs.Ops() + 1 + r.IntN(400))
		files, batch := 1<<r.IntN(14), []int{1, 5, 700}[r.IntN(3)]
		var ops []*replication.Op // the index is the sequence number, minus 1
		applied, durable := 0, 0
		for err := error(nil); err == nil && len(ops) < 2500; {
			var v Version
			for range 1 + r.IntN(batch) {
				ops = append(ops, randomOp(r, files))
				v = max(v, l.Add(ops[len(ops)-1], uint64(len(ops))))
			}
			if r.IntN(5) == 0 {
				l.sizing.spent += flushBudget
			}
			if err = l.Flush(v); err == nil {
				applied = len(ops)
			}
			if err == nil && r.IntN(10) == 0 {
				durable += r.IntN(applied - durable + 1)
				err = l.Retire(uint64(durable))
			}
		}
		_, ranges, err := Open(fs.Reboot(), "/j", l.ID())
		if err != nil {
			unreadable++
			continue
		}
		for i := durable; i < applied; i++ {
			if !covered(ranges, ops[i]) {
				t.Fatalf("seed %d: operation %d is not covered; the journal is durable up to %d", seed, i+1, durable)
			}
		}
	}
	if unreadable > 30 {
		t.Errorf("%d logs were unreadable, so the test shows little", unreadable)
	}
}

// A writer that finds another writer's entry must wait for that entry's flush.
func TestConcurrentWriters(t *testing.T) {
	fs, l := create(t, 1)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 60 {
				op := write(7, int64(i)<<30, 1)
				err := l.Flush(l.Add(op, 1))
				if _, ranges, torn := Open(fs.Clone().Reboot(), "/j", l.ID()); err != nil || torn == nil && !covered(ranges, op) {
					t.Errorf("write %d is not covered: %v", i, err)
				}
			}
		})
	}
	wg.Wait()
}

func TestADoubtfulLogIsRefused(t *testing.T) {
	fs, l := create(t, 1)
	must(t, l.Flush(l.Add(write(7, 0, 1), 1)))
	for at := range int64(headSize + rangeSize) {
		damaged := fs.Clone()
		damaged.Flip("/j/"+fileName, at, 0x10)
		if _, _, err := Open(damaged, "/j", l.ID()); err == nil {
			t.Errorf("damage at byte %d was not detected", at)
		}
	}
	for _, c := range [][2]string{{"/j", ""}, {"/j", "another"}, {"/", l.ID()}} {
		if _, _, err := Open(fs, c[0], c[1]); err == nil {
			t.Errorf("the log %q in %s was accepted", c[1], c[0])
		}
	}
}

// Common write patterns need few flushes, and an idle log becomes empty.
func TestFlushesAndSize(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, c := range []struct {
		name    string
		slow    bool
		op      func(i int) *replication.Op
		flushes int
	}{
		{"2 GiB in sequence", false, func(i int) *replication.Op { return write(7, int64(i)<<19, 1<<19) }, 12},
		{"random writes to 64 MiB", false, func(int) *replication.Op { return write(7, r.Int64N(1<<14)<<12, 4096) }, 16},
		{"random writes to 1 TiB on a slow disk", true, func(int) *replication.Op { return write(7, r.Int64N(1<<28)<<12, 4096) }, 10},
		{"many old files on a slow disk", true, func(int) *replication.Op { return write(replication.FileID(r.IntN(1e6)), 0, 4096) }, 10},
		{"new files", false, func(i int) *replication.Op {
			op := write(replication.FileID(100+i/2), 0, 4096)
			if i%2 == 0 {
				op.Kind = replication.Create
			}
			return op
		}, 1},
	} {
		fs, l := create(t, 1)
		for i := range 4096 {
			if l.sizing.spent = 0; c.slow {
				l.sizing.spent = 2 * flushBudget
			}
			must(t, l.Flush(l.Add(c.op(i), uint64(i+1))))
		}
		if int(l.version) > c.flushes {
			t.Errorf("%s: %d flushes, want at most %d", c.name, l.version, c.flushes)
		}
		must(t, l.Retire(4096))
		must(t, l.Retire(4096))
		if _, ranges, err := Open(fs.Reboot(), "/j", l.ID()); err != nil || len(ranges) > 0 {
			t.Errorf("%s: after two checkpoints the log has %v, %v", c.name, ranges, err)
		}
	}
}

// What arrives has exactly the blocks that were added.
func TestChanges(t *testing.T) {
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 2))
		var sent, got Changes
		var all []Range
		for range r.IntN(1 << r.IntN(12)) {
			id, block := replication.FileID(r.IntN(20)), r.Int64N(100)
			all = append(all, Range{uint8(1 + r.IntN(2)), id, id + replication.FileID(r.IntN(20)/19*3), block * blockSize, (block + 1 + r.Int64N(3)) * blockSize})
		}
		sent.Incomplete = seed%2 == 0
		sent.Add(all[:len(all)/2]...)
		got.Add(all[len(all)/2:]...)
		var wire bytes.Buffer
		must(t, sent.Send(&wire))
		if new(Changes).Receive(bytes.NewReader(wire.Bytes()[:wire.Len()-1])) == nil {
			t.Fatal("a truncated list was accepted")
		}
		must(t, got.Receive(&wire))
		got.Merge()
		for range 300 {
			op := write(replication.FileID(r.IntN(25)), r.Int64N(105)*blockSize, 1)
			if covered(got.In(1, op.ID), op) != covered(all, op) || got.Incomplete != sent.Incomplete {
				t.Fatalf("seed %d: wrong answer for file %d at %d", seed, op.ID, op.Off)
			}
		}
	}
}
