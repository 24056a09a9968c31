package stream

import (
	"errors"
	"net"
	"testing"
)

// offer asks a standby to admit a new connection from a peer.
func (n *node) offer(t *testing.T, peer hello) (*source, <-chan error) {
	conn, other := net.Pipe()
	t.Cleanup(func() { other.Close() })
	mine, done := n.s.hello(0, false), make(chan error, 1)
	src := &source{wire: newWire(conn, n.s.lately), basis: mine.basis}
	go func() { done <- n.s.copy.admit(src, &mine, &peer) }()
	return src, done
}

func TestADeposedActiveDoesNotEndAHold(t *testing.T) {
	g, a, b := writeAlone(t, true)
	deposed := a.s.hello(0, false)
	a.stop()
	g.forceTo(2)
	a.start()
	eventually(t, "the journal is short", func() bool { return a.j.First() > 3 })
	if _, done := a.offer(t, b.s.hello(0, false)); !errors.As(<-done, new(errResting)) {
		t.Fatal("the replica is not held")
	}
	var refused refusal
	if _, done := a.offer(t, deposed); !errors.As(<-done, &refused) || refused.Epoch <= deposed.Epoch || a.s.Status().Apart == "" {
		t.Errorf("refusal %+v, hold %q", refused, a.s.Status().Apart)
	}
}

func TestOnlyTheNewestConnectionWaitsForAStuckSession(t *testing.T) {
	g := newGroup(t, 2)
	g.cutBetween(1, 2, true)
	g.lead(1)
	active, b := g.nodes[0].s.hello(0, false), g.nodes[1]
	if _, done := b.offer(t, active); <-done != nil {
		t.Fatal("the first connection is refused")
	}
	second, abandoned := b.offer(t, active)
	eventually(t, "the second connection waits", func() bool {
		b.s.mu.Lock()
		defer b.s.mu.Unlock()
		return b.s.copy.waiting == second
	})
	_, newest := b.offer(t, active)
	eventually(t, "the second connection ends", func() bool { return len(abandoned) > 0 })
	if err := <-abandoned; err == nil || len(newest) > 0 {
		t.Errorf("a connection was admitted during another session: %v", err)
	}
}
