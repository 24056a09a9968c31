package gossip

import (
	"context"
	"io"
	"log/slog"
	"net"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/hanode/hanode/cluster"
)

// queuedNetwork hands out the test's connections.
type queuedNetwork struct {
	Network
	dialed, accepted chan net.Conn
}

func (n queuedNetwork) Packets() <-chan Packet { return nil }
func (n queuedNetwork) Close() error           { close(n.accepted); return nil }

func (n queuedNetwork) Dial(context.Context, cluster.NodeID) (net.Conn, error) {
	return <-n.dialed, nil
}

func (n queuedNetwork) Accept() (net.Conn, error) {
	if c, ok := <-n.accepted; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func TestTheTransportKeepsOnlyOpenStreams(t *testing.T) {
	type watched struct{ net.Conn }
	n := queuedNetwork{dialed: make(chan net.Conn, 1), accepted: make(chan net.Conn, 1)}
	tr := newTransport(cluster.NodeID{1}, n, slog.New(slog.DiscardHandler))
	open := func(queue chan net.Conn) (own, peer net.Conn, ref weak.Pointer[watched]) {
		own, peer = net.Pipe()
		w := &watched{own}
		if queue <- w; queue == n.accepted {
			return <-tr.StreamCh(), peer, weak.Make(w)
		}
		own, err := tr.DialTimeout(addrOf(cluster.NodeID{2}).String(), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		return own, peer, weak.Make(w)
	}
	var peers []net.Conn
	for name, queue := range map[string]chan net.Conn{"dialed": n.dialed, "accepted": n.accepted} {
		c, _, closed := open(queue)
		c.Close()
		_, peer, _ := open(queue)
		peers = append(peers, peer)
		for range 5 {
			runtime.GC()
		}
		if closed.Value() != nil {
			t.Errorf("a stream that was %s and closed is still in memory", name)
		}
	}
	tr.Shutdown()
	tr.wait()
	for _, peer := range peers {
		peer.SetDeadline(time.Now().Add(time.Minute))
		if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("a stream is still open after the shutdown: %v", err)
		}
	}
}
