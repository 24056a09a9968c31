package stream

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// counted is a connection that counts what is written to it at once.
type counted struct {
	net.Conn
	writes *atomic.Int64
}

func (c counted) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// together is a service whose one volume is in mode sync-on-fsync, with how often its active has written to its standby.
func together(t *testing.T) (*group, *atomic.Int64) {
	g := newGroup(t, 2, insync.SyncOnFsync)
	var writes atomic.Int64
	g.pipe = func() (net.Conn, net.Conn) { // the active dials
		a, b := tcpPair()
		return counted{a, &writes}, b
	}
	g.lead(1)
	g.awaitInSync(1, 2)
	return g, &writes
}

func TestOperationsForWhichNobodyWaitsAreSentTogether(t *testing.T) {
	g, writes := together(t)
	before := writes.Load()
	const n = 2000
	for i := range n {
		if err := g.nodes[0].write(1, replication.FileID(10+i%7), int64(i), "x"); err != nil {
			t.Fatal(err)
		}
	}
	if err := g.nodes[0].s.Log(1).Sync(); err != nil {
		t.Fatal(err)
	}
	if w := writes.Load() - before; w > n/4 {
		t.Errorf("%d writes to the standby for %d operations", w, n)
	}
	if last, durable := g.nodes[0].s.Status().Position.Seq, g.nodes[1].j.Durable(); durable < last {
		t.Errorf("Sync has returned, and the standby has %d of %d operations on its disk", durable, last)
	}
	g.sameTrees(1, 2)
}

func TestWhatNobodyWaitsForIsSentAllTheSame(t *testing.T) {
	g, _ := together(t)
	for i, data := range []string{"small", strings.Repeat("large", 50_000), "small again", strings.Repeat("larger", 100_000), ""} {
		if err := g.nodes[0].write(1, replication.FileID(10+i), 0, data); err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 { // the others are sent while something small waits
			g.sameTrees(1, 2)
		}
	}
	g.sameTrees(1, 2)
}

// The standby does not answer each frame for which nobody waits; but whoever moves the service waits until it has everything.
func TestWhatWasAcceptedWithoutAWordIsAcknowledgedSoon(t *testing.T) {
	g, _ := together(t)
	least := time.Hour
	for i := range 5 {
		if err := g.nodes[0].write(1, 10, int64(i), "x"); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(10*time.Second))
		if _, err := g.nodes[0].s.Drain(ctx); err != nil {
			t.Fatal(err)
		}
		cancel()
		g.nodes[0].s.Undrain()
		least = min(least, time.Since(began))
	}
	tier.AtMost(t, "the quickest drain", least, beatEvery/2)
}

// A piece of a resync fills the connection, to a copy that has died or over a slow line; a writer of the service comes behind it.
func TestAWriterNeitherWaitsForAPieceOfAResyncNorCutsItOff(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	w := newWire(near, func() cluster.Instant { return 1 })
	piece := make(chan error)
	go func() { piece <- w.write(make([]byte, 1<<16)) }()
	far.Read(make([]byte, 1)) // it is under way
	if w.writeWithin(make([]byte, 100), 20*time.Millisecond) {
		t.Error("it was sent in the middle of another one")
	}
	go io.Copy(io.Discard, far)
	if err := <-piece; err != nil {
		t.Error("the piece:", err)
	}
}

func TestWhatAWriterCannotSendAtOnceIsSentFromTheJournal(t *testing.T) {
	for _, mode := range []insync.Mode{insync.Sync, insync.SyncOnFsync, insync.Async} {
		g := newGroup(t, 2, mode)
		g.lead(1)
		if mode == insync.Async {
			g.sameTrees(1, 2)
		} else {
			g.awaitInSync(1, 2)
		}
		s := g.nodes[0].s
		var f *follower
		var before uint64
		eventually(t, "the flusher may write to it", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(s.followers.all) != 1 || !s.followers.takesDirectLocked(s.followers.all[0]) {
				return false
			}
			f, before = s.followers.all[0], s.log.last
			return true
		})
		f.wmu.Lock()
		free := sync.OnceFunc(f.wmu.Unlock)
		defer free()
		done := make(chan error, 1)
		go func() {
			done <- errors.Join(g.nodes[0].write(1, 10, 0, "while another one writes"), s.Log(1).Sync())
		}()
		eventually(t, "it is journalled", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.log.last > before && s.log.written == s.log.last
		})
		free()
		if err := <-done; err != nil {
			t.Error(err)
		}
		g.sameTrees(1, 2)
		s.mu.Lock()
		if len(s.followers.all) != 1 || s.followers.all[0] != f {
			t.Error("the connection was lost")
		}
		s.mu.Unlock()
	}
}
