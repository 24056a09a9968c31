package site

import (
	"context"
	"io"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// withHost runs paris, where x of lyon is registered.
func withHost(t *testing.T, test func(t *testing.T, n *testNode, x link.Peer)) {
	socketstest.Run(t, func(t *testing.T) {
		n, x := startSite(t, "paris", "a", 1), link.Peer{ID: cluster.NodeID{9}, Name: "x", Role: cluster.RoleGuest}
		hash := valueOf(pki.ParseToken(n.token("lyon"))).Record().Hash
		n.apply(state.Command{GuestSet: &state.GuestSet{Guest: state.Guest{ID: x.ID, Name: x.Name}, TokenHash: hash[:]}})
		test(t, n, x)
	})
}

// connect serves a pipe. hangUp closes it, and returns the reason that the host logs.
func (n *testNode) connect(p link.Peer, greeting any) (c net.Conn, hangUp func() error) {
	c, theirs := net.Pipe()
	var wg sync.WaitGroup
	var err error
	wg.Go(func() { err = n.serve(n.t.Context(), &wg, theirs, p) })
	must(n.t, send(c, greeting))
	return c, func() error { c.Close(); wg.Wait(); return err }
}

func nextAnswer(t *testing.T, c net.Conn) (a answer) {
	t.Helper()
	must(t, receive(c, &a))
	return a
}

func TestAHostSendsItsStateOnlyWhenItChanges(t *testing.T) {
	withHost(t, func(t *testing.T, n *testNode, x link.Peer) {
		c, hangUp := n.connect(x, question{Inc: 3})
		last := nextAnswer(t, c).Told
		want(t, "incarnation", last.Self.Inc, 3)
		want(t, "time since the greeting", time.Since(n.Heard(x.ID)), "0s")
		for next := nextAnswer(t, c).Told; next != nil; last, next = next, nextAnswer(t, c).Told { // until a heartbeat
			if reflect.DeepEqual(next, last) {
				t.Fatal("the same state is sent again")
			}
		}
		must(t, send(c, question{}))
		n.wantNews(true, func() { n.apply(state.Command{Nop: new(state.Nop)}) })
		wantText(t, nextAnswer(t, c).Told, "paris")
		want(t, "time since the heartbeat", time.Since(n.Heard(x.ID)), "0s")
		began := time.Now()
		must(t, hangUp())
		want(t, "time to notice the hangup", time.Since(began), "0s")
	})
}

func TestAHostServesAGuestOnlyAfterItsLogHasAdmittedIt(t *testing.T) {
	withHost(t, func(t *testing.T, n *testNode, x link.Peer) {
		for fault, phrase := range map[error]string{errNoQuorum: "no quorum", nil: "deadline exceeded"} {
			n.fakeCommits(fault)
			c, hangUp := n.connect(x, question{Inc: 1})
			wantText(t, nextAnswer(t, c).Error, phrase)
			wantText(t, hangUp(), phrase)
		}
		c, hangUp := n.connect(link.Peer{Name: "y", Role: cluster.RoleGuest}, question{})
		wantText(t, nextAnswer(t, c).Error, "waiting for quorum")
		must(t, hangUp())
	})
}

func TestAHostReportsWhyAConnectionEnded(t *testing.T) {
	withHost(t, func(t *testing.T, n *testNode, x link.Peer) {
		_, hangUp := n.connect(x, "junk")
		wantText(t, hangUp(), "cannot unmarshal")
		for _, p := range []link.Peer{x, {}} {
			_, hangUp = n.connect(p, question{})
			want(t, "reason", hangUp(), io.ErrClosedPipe)
		}
		c, hangUp := n.connect(x, question{})
		nextAnswer(t, c)
		must(t, n.Remove(t.Context(), "lyon", "x", "root", ""))
		synctest.Wait()
		want(t, "reason", hangUp(), io.ErrClosedPipe)
	})
}

func TestAHostClosesConnectionsAndWaitsForItsHandlers(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		g := lyon.visitAt("paris")
		c := valueOf(g.dial(t.Context(), g.addrsOf("a")))
		defer c.Close()
		must(t, send(c, "junk"))
		want(t, "after an invalid greeting", receive(c, new(answer)), io.EOF)

		var finished atomic.Bool
		Answer(paris.Sites, "slow", func(context.Context, Caller, any) (any, error) {
			time.Sleep(time.Second)
			finished.Store(true)
			return nil, nil
		})
		go lyon.Call(t.Context(), "paris", "a", "slow", nil, nil)
		synctest.Wait()
		paris.stopLink()
		want(t, "the handler has finished", finished.Load(), true)
	})
}
