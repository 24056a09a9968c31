package link_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/test/tier"
)

// patientPair has two links, and gives an attempt on a dead one far more time than dial has: whoever waits for that one fails.
func patientPair(t *testing.T) (a, b *host) {
	t.Helper()
	w := newWorld(t)
	w.limits.HandshakeTimeout = 2 * tier.Hang
	return w.start(w.person("a", cluster.RoleNode), twoLinks), w.start(w.person("b", cluster.RoleNode), twoLinks)
}

func TestOneLostLinkChangesNothing(t *testing.T) {
	t.Parallel()
	a, b := patientPair(t)
	for _, h := range []*host{a, b} {
		h.SetBeat(tier.Timed(25*time.Millisecond, 500*time.Millisecond)) // a stall must not take the other link down
	}
	b.echo(link.Raft, nil)
	rs := through(a, b)
	keyedBoth(t, a, b)
	conns := []net.Conn{}
	within(t, 20*time.Second, "four connections on the first link", func() bool {
		if c := dial(t, a, b, link.Raft); c.RemoteAddr().String() == rs[0][1].addr.String() {
			conns = append(conns, c)
		} else {
			c.Close() // the attempt on the second link overtakes a handshake that is late
		}
		return len(conns) == 4
	})
	stop, lost := make(chan struct{}), make(chan int)
	go func() { // a frame each 5 ms, each must come
		sent := 0
		for {
			select {
			case <-stop:
				lost <- sent
				return
			case <-time.After(5 * time.Millisecond):
				if a.Send(b.person.id, 1, []byte{byte(sent)}) == nil {
					sent++
				}
			}
		}
	}()
	time.Sleep(50 * time.Millisecond)
	cutAt := time.Now()
	rs[0][0].cut(true)
	rs[0][1].cut(true)
	within(t, 5*time.Second, "the link is down on both sides", func() bool { return a.up(b.person) == 1 && b.up(a.person) == 1 })
	t.Logf("link down after %v", time.Since(cutAt))
	for _, c := range conns { // those of the first link end, so that their users redial
		c.SetReadDeadline(time.Now().Add(tier.Timeout(2 * time.Second)))
		if _, err := c.Read(make([]byte, 1)); err == nil {
			t.Error("data from nowhere")
		} else if ne, ok := err.(net.Error); ok && ne.Timeout() {
			t.Errorf("a connection on the lost link stays: %v", err)
		}
	}
	c := dial(t, a, b, link.Raft)
	ask(t, c, "over the other link")
	time.Sleep(50 * time.Millisecond)
	close(stop)
	sent := <-lost
	within(t, 5*time.Second, "every frame came", func() bool { return len(b.got) == sent })
	within(t, 5*time.Second, "the second link is up", func() bool { return a.links(b.person)[1].Up })
	if l := a.links(b.person); l[0].Up || l[0].Remote != rs[0][1].addr {
		t.Errorf("links %+v", l)
	}

	rs[0][0].cut(false)
	rs[0][1].cut(false)
	within(t, 5*time.Second, "the link is up again", func() bool { return a.up(b.person) == 2 })
	if l := a.links(b.person); !l[0].Damped || l[1].Damped {
		t.Errorf("a link that just came back is preferred: %+v", l)
	}
	ask(t, c, "still on the second link")
}

func TestALinkThatWorksInOneDirectionIsDown(t *testing.T) {
	_, a, b := pair(t, twoLinks)
	rs := through(a, b)
	keyedBoth(t, a, b)
	rs[1][1].cut(true) // a's frames on the second link do not reach b
	heard := a.links(b.person)[1].Received
	within(t, 5*time.Second, "down on both sides, although a goes on hearing b", func() bool {
		la, lb := a.links(b.person), b.links(a.person)
		return la[0].Up && lb[0].Up && !la[1].Up && !lb[1].Up && la[1].Received > heard+5 && la[1].Heard <= 100*time.Millisecond
	})
}

func TestDialTakesTheFirstLinkThatAnswers(t *testing.T) {
	a, b := patientPair(t)
	b.echo(link.Raft, nil)
	rs := through(a, b)
	rs[0][1].cut(true) // from the start: nothing is known of the links yet
	ask(t, dial(t, a, b, link.Raft), "x")
	rs[1][1].cut(true)
	start := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := a.Dial(ctx, b.person.id, link.Raft); err == nil {
		t.Error("connected through nothing")
	}
	tier.AtMost(t, "a dial whose context ends", time.Since(start), 10*time.Second)
}

func TestMembersWithDifferentNumbersOfLinksReachEachOther(t *testing.T) {
	w, a, _ := pair(t, twoLinks)
	c := w.start(w.person("w", 2), oneLink)
	introduce(a, c)
	keyedBoth(t, a, c)
	if n, m := len(a.links(c.person)), len(c.links(a.person)); n != 2 || m != 2 {
		t.Errorf("%d and %d paths, want 2", n, m)
	}
	a.Send(c.person.id, 1, []byte("x"))
	c.receive()
}
