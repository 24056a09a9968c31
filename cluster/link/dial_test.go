package link

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
)

// The clock is synctest's: it stands still during a TCP connect, so machine load cannot change the result.
func TestASilentLinkDelaysADialBy20Milliseconds(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0") // the kernel completes each connect
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	remote := netip.MustParseAddrPort(l.Addr().String())
	for _, c := range []struct {
		name              string
		firstUp, secondUp bool
		most              time.Duration
	}{
		{"nothing is known of the links", false, false, 20 * time.Millisecond},
		{"the failure is not detected yet", true, true, 20 * time.Millisecond},
		{"the first link is known to be down", false, true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := &Endpoint{now: func() cluster.Instant { return 1 }, limits: Limits{}.withDefaults(), conns: map[io.Closer]struct{}{}, socks: []*socket{{addr: remote}}}
				p := &member{m: &Mesh{e: e, self: Peer{Addrs: []netip.AddrPort{remote}}}}
				silent := &path{remote: remote, up: c.firstUp}
				p.paths.Store(&[]*path{silent, {remote: remote, up: c.secondUp}})
				start := time.Now()
				conn, err := p.dialBy(t.Context(), Raft, func(ctx context.Context, raw net.Conn, q *path) (*Conn, error) {
					if q == silent {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return &Conn{raw: raw}, nil
				})
				if err != nil {
					t.Fatal(err)
				}
				conn.raw.Close()
				if took := time.Since(start); took > c.most {
					t.Errorf("the dial took %v, want at most %v", took, c.most)
				}
			})
		})
	}
}
