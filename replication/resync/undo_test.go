package resync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// interrupted runs an undo whose channel breaks after so many frames.
func (h *history) interrupted(tail *Tail, frames int) {
	a, b := pipe()
	src := make(chan error, 1)
	go func() { src <- Source(context.Background(), &brittle{a, frames}, h.from, SourceOptions{Volume: 1}) }()
	_, _ = Run(context.Background(), b, h.to, TargetOptions{Volume: 1, Tail: tail})
	<-src
}

type brittle struct {
	Channel
	frames int
}

func (c *brittle) Recv() ([]byte, error) {
	if c.frames--; c.frames < 0 {
		return nil, errors.Join(io.ErrUnexpectedEOF, c.Close())
	}
	return c.Channel.Recv()
}

func TestATailIsUndoneWhateverBothSidesDid(t *testing.T) {
	disk := scratch(t)
	for s := range uint64(*seeds) {
		t.Run(fmt.Sprint("seed=", s), func(t *testing.T) {
			t.Cleanup(func() { must(t, os.RemoveAll(disk+"/a"), os.RemoveAll(disk+"/b")) })
			h := &history{author: newAuthor(s), from: newTree(t, disk+"/a"), to: newTree(t, disk+"/b")}
			must(t, h.from.Settle(), h.to.Settle())
			rnd := h.author.rnd
			for range rnd.IntN(200) {
				op := h.author.write()
				do(t, h.from, op)
				do(t, h.to, op)
			}
			fork, loser, tail := len(h.author.log), h.author.clone(s+1000, 1<<32), new(Tail)
			for range rnd.IntN(200) {
				op := loser.write()
				do(t, h.to, op)
				tail.note(&op)
			}
			for range rnd.IntN(200) {
				do(t, h.from, h.author.write())
			}
			if s%2 == 0 {
				h.interrupted(tail, rnd.IntN(5))
			}
			h.most = len(h.author.log) + rnd.IntN(100)
			_, err := h.resync(TargetOptions{Tail: tail})
			must(t, err, h.err)
			_, err = h.redo(fork)
			must(t, err, h.to.Settle())
			equal(t, h.from, h.to)
		})
	}
}

func TestAnUndoLooksOnlyAtWhatTheTailTouched(t *testing.T) {
	disk := scratch(t)
	from, to := newTree(t, disk+"/a"), newTree(t, disk+"/b")
	for _, tr := range []*tree.Tree{from, to} {
		everything(t, tr)
	}
	var tail Tail
	for _, op := range []replication.Op{
		{Kind: replication.Write, ID: 5, Off: 9000, Data: []byte("lost"), Time: 2e18},
		{Kind: replication.Write, ID: 6, Off: 1 << 35, Data: []byte("in a hole"), Time: 2e18},
		{Kind: replication.Write, ID: 4, Data: []byte("takes the capability"), Time: 2e18},
		{Kind: replication.Unlink, ID: 13, Parent: 12, Name: "leaf", Time: 2e18},
		{Kind: replication.Link, ID: 15, Parent: 12, Name: "named", Flags: replication.FlagLimbo, Time: 2e18},
	} {
		do(t, to, op)
		tail.note(&op)
	}
	won := replication.Op{Kind: replication.Write, ID: 5, Data: pattern(1<<20, 77), Time: 3e18}
	do(t, from, won)
	r, err := resync(t, from, to, SourceOptions{}, TargetOptions{Tail: &tail})
	must(t, err)
	if r.Inodes != 6 || r.Bytes > 4*blockSize || r.Received > 3*blockSize {
		t.Errorf("for 6 inodes and 4 blocks: %+v", r)
	}
	do(t, to, won)
	must(t, to.Settle())
	equal(t, from, to)
}
