package resync

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/hanode/hanode/replication"
)

// busy is a source and a follower of which either may be ahead of the other in their common log.
type busy struct {
	mu       sync.Mutex
	log      []replication.Op
	from, to int // how much of it each has
	a, b     *Tree
	err      error
}

func (h *busy) submit(op replication.Op) { h.log = append(h.log, op) }

func (h *busy) carry(t *Tree, done *int, upto int) {
	for ; *done < upto; *done++ {
		if _, err := t.Apply(&h.log[*done]); err != nil && h.err == nil {
			h.err = fmt.Errorf("%+v: %w", h.log[*done], err)
		}
	}
}

func (h *busy) compare(t *testing.T, carried func(), ahead func()) Report {
	t.Helper()
	r := verify(t, h.a, h.b, SourceOptions{
		Position: func() uint64 { h.mu.Lock(); defer h.mu.Unlock(); return uint64(len(h.log)) },
		Carried: func(context.Context) {
			h.mu.Lock()
			defer h.mu.Unlock()
			carried()
			h.carry(h.a, &h.from, len(h.log))
		}}, VerifyOptions{Applied: func(_ context.Context, seq uint64) error {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.carry(h.b, &h.to, int(seq))
		ahead()
		return h.err
	}})
	must(t, h.err)
	return r
}

func comes(id FileID) replication.Op {
	return replication.Op{Kind: replication.Create, Volume: 1, ID: id, Parent: 1, Name: "new", Mode: fileMode, Time: 1e9}
}

func goes(id FileID) replication.Op {
	return replication.Op{Kind: replication.Unlink, Volume: 1, ID: id, Parent: 1, Name: "new", Time: 1e9}
}

func TestAFileThatComesAndGoesAllTheTimeIsNoDifference(t *testing.T) {
	from, to := both(t)
	h := &busy{a: from, b: to}
	// This gives both directories the same mtime. Otherwise the directory would be checked again concurrently,
	// and the calls for it could change the file in the middle of the file's own check.
	for _, tr := range []*Tree{from, to} {
		do(t, tr, comes(5999), goes(5999))
	}
	id := FileID(6000)
	h.submit(comes(id))
	h.carry(to, &h.to, 1)
	there := true
	r := h.compare(t, func() { // the source is never seen with it
		if there {
			h.submit(goes(id))
			there = false
		}
	}, func() { // and the follower always
		if !there {
			id++
			h.submit(comes(id))
			h.carry(from, &h.from, len(h.log))
			h.carry(to, &h.to, len(h.log))
			there = true
		}
	})
	if len(r.Differences)+r.More != 0 || len(h.log) < 2*looks {
		t.Errorf("%d operations, %+v", len(h.log), r)
	}
}

func TestAFollowerThatIsAheadOfItsSourceDoesNotDiffer(t *testing.T) {
	from, to := both(t)
	h := &busy{a: from, b: to}
	h.submit(comes(6000)) // accepted and applied by the follower, and not acknowledged to the source yet
	h.carry(to, &h.to, 1)
	r := h.compare(t, func() {}, func() {})
	if len(r.Differences)+r.More+r.Undecided != 0 {
		t.Errorf("%+v", r)
	}
}

func TestADifferenceIsFoundInADirectoryThatChangesAllTheTime(t *testing.T) {
	from, to := both(t)
	h := &busy{a: from, b: to}
	do(t, to, comes(7000))
	id := FileID(6000)
	r := h.compare(t, func() {
		id++
		op := comes(id)
		op.Name = fmt.Sprint(id)
		h.submit(op)
	}, func() {})
	if len(r.Differences) != 1 || r.Differences[0].Path != "new" || r.Differences[0].What != "only here" {
		t.Errorf("%+v", r)
	}
}

func TestALargeFileThatKeepsChangingIsReadThreeTimesAndCountedOnce(t *testing.T) {
	const id, size = 2, 128 << 20
	disk := scratch(t)
	from, to := newTree(t, disk+"/a"), newTree(t, disk+"/b")
	for _, tr := range []*Tree{from, to} {
		do(t, tr, comes(id), replication.Op{Kind: replication.SetAttr, ID: id, Valid: replication.ValidSize, Len: size})
	}
	h := &busy{a: from, b: to}
	write := func() {
		n := len(h.log) + 1
		h.submit(replication.Op{Kind: replication.Write, Volume: 1, ID: id, Data: []byte{byte(n)}, Time: int64(n) * 1e9})
		h.carry(from, &h.from, n)
	}
	write()
	r := h.compare(t, write, func() { // the follower is ahead of the version that was asked for, and behind the source
		write()
		h.carry(to, &h.to, len(h.log))
		write()
	})
	if len(r.Differences) != 0 || r.Undecided != 1 || r.Bytes > 3*size {
		t.Errorf("%+v", r)
	}
}
