package stream

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/tree"
)

// watchedTree calls before for each operation that it is about to apply.
type watchedTree struct {
	Tree
	before func(*replication.Op)
}

func (t watchedTree) ApplyRecord(op *replication.Op, seq uint64) (tree.Applied, error) {
	t.before(op)
	return t.Tree.ApplyRecord(op, seq)
}

// In mode async nothing else makes a standby sync its journal.
func TestAStandbyPassesTheBarrierBeforeItAppliesADurableOperation(t *testing.T) {
	g := newGroup(t, 2, insync.Async)
	var durable, checkpoint atomic.Uint64
	var seen atomic.Bool
	standby := g.nodes[1]
	standby.stop()
	standby.tweak = func(c *Config) {
		j := c.Journal
		c.Volumes[0].Tree = watchedTree{c.Volumes[0].Tree, func(op *replication.Op) {
			if op.Flags&replication.FlagDurable != 0 {
				durable.Store(j.Durable())
				checkpoint.Store(j.Applied())
				seen.Store(true)
			}
		}}
	}
	standby.start()
	l := g.lead(1).Log(1)
	eventually(t, "the standby follows", func() bool {
		st := standby.s.Status()
		return g.nodes[0].write(1, 1, 0, "x") == nil && st.Source != 0 && !st.Inconsistent && st.Applied > 1
	})
	var seq uint64
	for _, flags := range []uint32{0, 0, replication.FlagDurable} {
		var err error
		if seq, err = l.Submit(&replication.Op{Kind: replication.Write, ID: 5, Flags: flags, Data: []byte("x")}); err != nil {
			t.Fatal(err)
		}
		l.Done(seq, l.Wait(seq))
	}
	eventually(t, "the standby applies it", seen.Load)
	if durable.Load() < seq || checkpoint.Load() != seq-1 {
		t.Errorf("operation %d was applied with the journal durable through %d, and the checkpoint at %d", seq, durable.Load(), checkpoint.Load())
	}
}

func TestAReplicaThatMayGetAPatchRefusesAnOlderPeer(t *testing.T) {
	g := newGroup(t, 2)
	var mayRewind atomic.Bool
	g.nodes[0].stop()
	g.nodes[0].tweak = func(c *Config) { c.MayRewind = mayRewind.Load }
	g.nodes[0].start()
	s, old := g.nodes[0].s, g.nodes[1].s.hello(1, false)
	old.Max = protoRewind - 1
	if mine := s.hello(2, false); mine.Min != protoMin || s.fits(&mine, &old) != nil {
		t.Errorf("without a rewind block it demands version %d", mine.Min)
	}
	mayRewind.Store(true)
	mine := s.hello(2, false)
	if err := s.fits(&mine, &old); mine.Min != protoRewind || err == nil || !strings.Contains(err.Error(), "upgrade the older node") {
		t.Errorf("it demands version %d: %v", mine.Min, err)
	}
}

// The session began when this replica knew of no rewind, so the handshake let the older node pass.
func TestARelayEndsBeforeItSendsARewindToAnOlderNode(t *testing.T) {
	g := newGroup(t, 2)
	l, s := g.lead(1).Log(1), g.nodes[1].s
	eventually(t, "the standby follows", func() bool {
		st := s.Status()
		return g.nodes[0].write(1, 1, 0, "x") == nil && st.Source != 0 && !st.Inconsistent && st.Applied > 1
	})
	seq, err := l.Submit(&replication.Op{Kind: replication.Write, ID: 5, Flags: replication.FlagRewind, Data: []byte("x")})
	if err != nil {
		t.Fatal(err)
	}
	l.Done(seq, l.Wait(seq))
	eventually(t, "the standby has the operation", func() bool { return s.Status().Applied >= seq })
	for old, want := range map[bool]error{true: errOldNeighbour, false: io.ErrClosedPipe} {
		conn, other := net.Pipe()
		other.Close() // so that the attempt to send ends the relay
		r := &relay{wire: newWire(conn, s.lately), copy: s.copy, up: &source{have: ack{whole: true, accepted: seq}}, old: old}
		if err := r.feed(seq); !errors.Is(err, want) {
			t.Errorf("older node %v: got %v, want %v", old, err, want)
		}
	}
}
