package stream

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// delayedLine is a connection on which the replica's hello arrives at once, and the source's frames only after deliver is closed.
type delayedLine struct {
	mu      sync.Mutex
	frames  bytes.Buffer
	started atomic.Bool // the source has sent its start
	closed  atomic.Bool // by the replica
	deliver chan struct{}
}

type delayedSource struct {
	net.Conn
	*delayedLine
}

func (c delayedSource) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.started.Load() {
		c.frames.Write(b)
		h, err := parseHead(b)
		c.started.Store(err == nil && h.typ == frameStart)
	}
	return len(b), nil
}

type delayedReplica struct {
	net.Conn
	*delayedLine
}

func (c delayedReplica) Read(b []byte) (int, error) {
	<-c.deliver
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.frames.Read(b)
}

func (c delayedReplica) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

func TestADelayedStartDoesNotResyncAReplicaThatHasCaughtUpSince(t *testing.T) {
	g := newGroup(t, 2)
	active, standby := g.nodes[0], g.nodes[1]
	standby.stop()
	standby.tweak = func(c *Config) { c.Checkpoint = time.Hour } // its journal keeps every record
	standby.start()
	g.cutBetween(1, 2, true) // only the test makes connections
	g.lead(1)

	line := &delayedLine{deliver: make(chan struct{})}
	deliver := sync.OnceFunc(func() { close(line.deliver) })
	defer deliver()
	a, b := tcpPair()
	active.s.AddConn(0, delayedSource{a, line})
	standby.s.AddConn(0, delayedReplica{b, line})
	eventually(t, "the source has requested the first copy", line.started.Load)

	a, b = tcpPair()
	active.s.AddConn(0, a)
	standby.s.AddConn(0, b)
	g.awaitInSync(1, 2)
	if err := active.write(1, 1, 0, "acknowledged"); err != nil {
		t.Fatal(err)
	}
	g.sameTrees(1, 2)
	active.stop()
	deliver()
	eventually(t, "the replica has closed the delayed connection", line.closed.Load)

	standby.mu.Lock()
	aside := standby.aside
	standby.mu.Unlock()
	if inconsistent := standby.s.Status().Inconsistent; inconsistent || len(aside) > 0 {
		t.Fatalf("inconsistent: %v, saved as divergent: %v", inconsistent, aside)
	}
	g.lead(2)
}
