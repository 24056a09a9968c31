package raft

import (
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
)

// cuttable is a stream layer whose dialled connections can be cut behind the transport's back, as a link that goes down does.
type cuttable struct {
	net.Listener
	mu    sync.Mutex
	conns []net.Conn
}

func (c *cuttable) Dial(to hraft.ServerAddress, _ time.Duration) (net.Conn, error) {
	conn, err := net.Dial("tcp", string(to))
	if err == nil {
		c.mu.Lock()
		c.conns = append(c.conns, conn)
		c.mu.Unlock()
	}
	return conn, err
}

func (c *cuttable) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		conn.Close()
	}
	c.conns = nil
}

// Only a call that fails at once is repeated. The clock of synctest stands still while a goroutine waits for the network.
func TestACallWhoseConnectionHadDiedIsRepeated(t *testing.T) {
	synctest.Test(t, repeatCallOnDeadConnection)
}

func repeatCallOnDeadConnection(t *testing.T) {
	mk := func() (*cuttable, transport) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		s := &cuttable{Listener: l}
		one := hraft.NewNetworkTransportWithConfig(&hraft.NetworkTransportConfig{Stream: s, MaxPool: 3, Logger: newHCLog(slog.New(slog.DiscardHandler))})
		tr := transport{pool: 3, NetworkTransport: one, snapshots: one}
		t.Cleanup(func() { tr.Close(); s.cut() })
		return s, tr
	}
	mine, a := mk()
	theirs, b := mk()
	go func() {
		for {
			select {
			case rpc := <-b.Consumer():
				rpc.Respond(&hraft.RequestVoteResponse{Granted: true}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	to := hraft.ServerAddress(theirs.Listener.Addr().String())
	ask := func() error {
		var ans hraft.RequestVoteResponse
		return a.RequestVote("b", to, &hraft.RequestVoteRequest{}, &ans)
	}
	var wg sync.WaitGroup
	for range 3 { // fills the pool
		wg.Go(func() {
			if err := ask(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	mine.cut()
	if err := ask(); err != nil {
		t.Fatalf("a vote was lost to a dead connection in the pool: %v", err)
	}
}
