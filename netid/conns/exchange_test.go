package conns

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// lateCallbacks is a context that is done before it runs the functions of context.AfterFunc, as any context is for a moment.
type lateCallbacks struct {
	context.Context
}

func (lateCallbacks) Value(any) any                { return nil } // hides the standard implementation
func (lateCallbacks) AfterFunc(func()) func() bool { return func() bool { return true } }

// idleListener accepts nothing until it is closed.
type idleListener struct {
	net.Listener
	closed chan struct{}
}

func (l idleListener) Accept() (net.Conn, error) { <-l.closed; return nil, net.ErrClosed }
func (l idleListener) Close() error              { close(l.closed); return nil }

func TestAnExchangeEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := NewExchange(ExchangeConfig{Log: slog.New(slog.DiscardHandler),
			Listen: func() net.Listener { return idleListener{closed: make(chan struct{})} }})
		done := make(chan error)
		go func() { done <- c.Run(lateCallbacks{ctx}) }()
		synctest.Wait()
		cancel()
		if err := <-done; err != nil { // synctest fails the test if Run hangs
			t.Error(err)
		}
	})
}

func TestConnectionsAreListedShortlyAfterATakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		looked := make(chan time.Time)
		c := NewExchange(ExchangeConfig{Log: slog.New(slog.DiscardHandler), Passed: func() uint64 { return 0 },
			Listen:  func() net.Listener { return idleListener{closed: make(chan struct{})} },
			Serving: func() ([]Served, bool) { looked <- time.Now(); return nil, false }})
		go c.Run(t.Context())
		began := time.Now()
		c.LookSoon()
		if after := (<-looked).Sub(began); after < 50*time.Millisecond || after >= lookEvery {
			t.Errorf("the first list was made after %v", after)
		}
	})
}
