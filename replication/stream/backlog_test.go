package stream

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/replication/insync"
)

const (
	testBacklog  = 1 << 20
	backlogWrite = 64 << 10
)

// congested is a pair whose link delivers nothing, and a writer that tries to write three times the backlog to volume 1.
type congested struct {
	*group
	written atomic.Int64
	clear   func()
	result  chan error
}

func congest(t *testing.T, modes ...insync.Mode) *congested {
	c := &congested{group: newGroup(t, 2, modes...), result: make(chan error, 1)}
	active := c.nodes[0]
	active.stop()
	active.tweak = func(c *Config) { c.Backlog = testBacklog }
	active.start()
	s := c.lead(1)
	c.awaitInSync(1, 2)
	s.mu.Lock()
	f := s.followers.all[0]
	s.mu.Unlock()
	f.wmu.Lock()
	c.clear = sync.OnceFunc(f.wmu.Unlock)
	t.Cleanup(c.clear)
	go func() {
		var err error
		for err == nil && c.written.Load() < 3*testBacklog {
			s.Log(1).AwaitBacklog(backlogWrite)
			if err = active.write(1, 10, 0, strings.Repeat("x", backlogWrite)); err == nil {
				c.written.Add(backlogWrite)
			}
		}
		c.result <- err
	}()
	return c
}

func (c *congested) awaitLimit() {
	c.t.Helper()
	const limit = testBacklog * largeSteps / backlogSteps
	eventually(c.t, "the backlog is full", func() bool { return c.written.Load() >= limit })
	time.Sleep(3 * tickEvery) // a writer that is not held back continues meanwhile
	if n := c.written.Load(); n > limit+backlogWrite {
		c.t.Fatalf("the writer is %d bytes ahead of the standby, want at most %d", n, limit+backlogWrite)
	}
}

func TestAWriterWaitsForAnInSyncStandbyThatIsFarBehind(t *testing.T) {
	for name, x := range map[string]struct {
		then  func(*congested)
		fails bool
	}{
		"until the link clears":                 {then: func(c *congested) { c.clear() }},
		"until the standby is no longer needed": {then: func(c *congested) { c.degrade(2) }},
		"until the node is fenced":              {then: func(c *congested) { c.nodes[0].s.Fence("the lease has expired") }, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := congest(t, insync.SyncOnFsync)
			c.awaitLimit()
			x.then(c)
			eventually(t, "the writer has finished", func() bool { return len(c.result) > 0 })
			if err := <-c.result; (err != nil) != x.fails {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestAnAsyncVolumeNeverWaitsForTheBacklog(t *testing.T) {
	t.Parallel()
	c := congest(t, insync.Async, insync.SyncOnFsync)
	eventually(t, "the writer has finished", func() bool { return len(c.result) > 0 })
	if err := <-c.result; err != nil {
		t.Error(err)
	}
}

func TestLaterWritersDoNotKeepAnEarlierOneWaiting(t *testing.T) {
	b := backlog{step: 10}
	b.add(1, 10)
	b.add(2, 10*(backlogSteps-1))
	first := b.gate(1)
	b.add(3, 50)
	later := b.gate(1)
	if !b.blocks(first) || !b.accept(1) || b.blocks(first) || !b.blocks(later) {
		t.Errorf("after operation 1, the gate %d must be open and %d closed: %+v", first, later, b)
	}
	if !b.accept(2) || b.blocks(later) || b.gate(1) != 0 {
		t.Errorf("after operation 2, no writer may wait: %+v", b)
	}
}
