package client

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// page stands for a node whose epoch the test sets. The lab tests the client with real daemons.
func page(t *testing.T, node string, epoch *atomic.Uint64) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(Place{Node: node, Epoch: epoch.Load()})
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestAClientLeavesASiteThatWasReplacedAndNeverReturns(t *testing.T) {
	var paris, lyon atomic.Uint64
	paris.Store(7)
	first := page(t, "a", &paris)
	c, err := Follow("db", first, page(t, "c", &lyon))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	conn, err := c.DialContext(ctx, "tcp", first)
	if err != nil {
		t.Fatal(err)
	}
	lyon.Store(1<<40 + 8)
	_ = conn.SetDeadline(time.Now().Add(tier.Hang))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, ErrMoved) {
		t.Fatalf("the connection to the old site: %v", err)
	}
	place, tenure, err := c.Serving(ctx)
	if err != nil || place.Node != "c" {
		t.Fatal(place, err)
	}
	lyon.Store(0)
	for tenure.Err() == nil || !strings.Contains(c.lastAnswers(), "was superseded by c") {
		if time.Sleep(10 * time.Millisecond); ctx.Err() != nil {
			t.Fatal(c.lastAnswers())
		}
	}
	short, end := context.WithTimeout(ctx, 2*askAgain)
	defer end()
	if place, _, err := c.Serving(short); err == nil {
		t.Errorf("it went back to %v", place)
	}
	c.Close()
	if _, err := c.DialContext(ctx, "tcp", first); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestANodeIsAHostAndAPort(t *testing.T) {
	for _, node := range []string{"", "127.0.0.1", ":9744", "http://127.0.0.1:9744", "127.0.0.1:9744/status"} {
		if c, err := Follow("db", node); err == nil {
			c.Close()
			t.Errorf("%q was taken", node)
		}
	}
}
