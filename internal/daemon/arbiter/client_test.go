package arbiter

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/link/linktest"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func (p thirdPlace) wantConnections(total, open int) {
	p.Helper()
	if gotTotal, gotOpen := socketstest.Dialed(); gotTotal != total || gotOpen != open {
		p.Errorf("%d connections were made and %d are open, want %d and %d", gotTotal, gotOpen, total, open)
	}
}

func TestAClientKeepsAFewConnectionsWhileTheyWork(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		p, ctx := openThirdPlace(t), t.Context()
		a, _ := p.joined("shop")
		p.wantConnections(1, 0)
		c := NewClient(func() *state.Arbiter { return a })
		for range maxIdle + 1 {
			conn, err := dial(ctx, a)
			p.must(err)
			p.must(errOf(c.exchange(ctx, a.ID, conn, request{})))
		}
		p.must(errOf(c.Ask(ctx, a.ID, nil)))
		p.wantConnections(6, maxIdle)
		time.Sleep(idleTime + time.Second)
		p.must(errOf(c.Ask(ctx, a.ID, nil)))
		p.wantConnections(7, 1)
		c.Close()
		p.Close()
		p.fails(Probe(ctx, a), "did not authenticate")
		p.wantConnections(8, 0)
		p.fails(errOf(c.Ask(ctx, "another", nil)), "has not joined the arbiter")
		p.fails(Probe(ctx, new(state.Arbiter)), "has no key")
	})
}

func TestAJoinWaitsForAnArbiterThatIsStarting(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		p := openThirdPlace(t)
		token := p.invite("shop", time.Hour)
		p.Close()
		time.AfterFunc(600*time.Millisecond, p.Look)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		p.must(errOf(Join(ctx, token, testSites)))
		token.Addrs = []string{"127.0.0.1:7401"}
		p.fails(errOf(Join(ctx, token, testSites)), "connection refused")
	})
}

func TestOnlyACompleteAndTimelyReplyCounts(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		for want, server := range map[string]func(net.Conn){
			"context deadline exceeded": func(net.Conn) {},
			"EOF":                       func(c net.Conn) { c.Read(make([]byte, 1024)); c.Close() },
			"invalid character":         func(c net.Conn) { io.WriteString(c, "junk\n") },
			"0 responses to 1 requests": func(c net.Conn) { io.WriteString(c, strings.Repeat(" ", 100<<10)+"{}\n") },
		} {
			near, far := linktest.Pipe()
			go server(far)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			conn, p := newLineConn(near), thirdPlace{T: t}
			p.fails(errOf(new(Client).exchange(ctx, "id", conn, request{Questions: make([]ticket.Question, 1)})), want)
			p.fails(conn.send(request{}), "closed")
			cancel()
		}
	})
}
