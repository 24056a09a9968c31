package raft

import (
	"context"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	hanode "github.com/hanode/hanode/cluster"
)

// far is a stream between distant members: a connection takes three round trips (TCP, TLS and the link's own greeting), and a write arrives half of one later, behind
// what was written before it.
type far struct {
	*stream
	rtt  time.Duration
	rate int // bytes a second; 0: as many as there are
}

func (f far) Dial(to hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if 3*f.rtt > timeout {
		time.Sleep(timeout)
		return nil, os.ErrDeadlineExceeded
	}
	time.Sleep(3 * f.rtt)
	return f.wrap(f.stream.Dial(to, timeout))
}

func (f far) Accept() (net.Conn, error) { return f.wrap(f.stream.Accept()) }

func (f far) wrap(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	w := &farConn{Conn: c, far: f, line: make(chan flight, 4096)}
	w.over, w.end = context.WithCancel(context.Background())
	go w.carry()
	return w, nil
}

type flight struct {
	due time.Time
	b   []byte
}

type farConn struct {
	net.Conn
	far
	line chan flight
	over context.Context
	end  context.CancelFunc
	mu   sync.Mutex
	free time.Time // when the line is
}

func (c *farConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); c.free.Before(now) {
		c.free = now
	}
	if c.rate > 0 {
		c.free = c.free.Add(time.Duration(len(b)) * time.Second / time.Duration(c.rate))
	}
	select {
	case c.line <- flight{c.free.Add(c.rtt / 2), append([]byte(nil), b...)}:
		return len(b), nil
	case <-c.over.Done():
		return 0, net.ErrClosed
	}
}

func (c *farConn) carry() {
	for {
		select {
		case f := <-c.line:
			select {
			case <-time.After(time.Until(f.due)):
			case <-c.over.Done():
				return
			}
			if _, err := c.Conn.Write(f.b); err != nil {
				return
			}
		case <-c.over.Done():
			return
		}
	}
}

func (c *farConn) Close() error {
	c.end()
	return c.Conn.Close()
}

// The embedded stream has methods of the same names.
func (c *farConn) Addr() net.Addr { return c.Conn.LocalAddr() }

func wan() (call, dial time.Duration) {
	t, _ := hanode.Profile("wan")
	return t.Call(), t.Dial()
}

func TestMembersOnTwoContinentsAgree(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a-1", "b-2", "w-3")
		for _, id := range []string{"a-1", "b-2", "w-3"} {
			c.start(id, func(cfg *Config) {
				cfg.Stream = far{stream: cfg.Stream.(*stream), rtt: 300 * time.Millisecond}
				cfg.HeartbeatTimeout, cfg.Patience = 600*time.Millisecond, wan
			})
		}
		began := time.Now()
		var a *member
		within(t, 60*time.Second, "a command is committed", func() bool {
			for _, m := range c.members {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				_, _, err := m.Apply(ctx, add(1))
				cancel()
				if err == nil {
					a = m
					return true
				}
			}
			return false
		})
		t.Logf("the first after %v", time.Since(began))
		for range 3 { // the leader stays
			if _, _, err := a.Apply(short(t), add(1)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// heavy is a counter whose state takes a while to send.
type heavy struct{ *counter }

const weight = 100_000

func (h heavy) Snapshot() ([]byte, error) {
	b, err := h.counter.Snapshot()
	return append(b, make([]byte, weight)...), err
}

func (h heavy) Restore(b []byte) error { return h.counter.Restore(b[:len(b)-weight]) }

func TestANewMemberGetsTheStateOverASlowLine(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a-1")
		slow := func(cfg *Config) {
			cfg.Stream = far{stream: cfg.Stream.(*stream), rtt: 20 * time.Millisecond, rate: 1e6 / 8}
			cfg.FSM = heavy{cfg.FSM.(*counter)}
			cfg.SnapshotEvery, cfg.SnapshotThreshold, cfg.TrailingLogs = 10*time.Millisecond, 10, 2
		}
		a := c.start("a-1", slow)
		c.leader()
		c.commit(a, 30)
		within(t, 20*time.Second, "a snapshot", func() bool { return a.Stats().Snapshot > 10 })
		b := c.start("b-2", slow)
		if _, err := a.AddNonvoter(short(t), "b-2", a.ConfigIndex()); err != nil {
			t.Fatal(err)
		}
		within(t, 30*time.Second, "b has it all", func() bool { return b.fsm.value() == 30 })
	})
}
