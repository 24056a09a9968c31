package server

import (
	"log/slog"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
)

// serveTwin runs the control loop on an engine without data. It must be called in a synctest bubble.
func serveTwin(t *testing.T, cfg Config) (*Server, *twin, <-chan error) {
	e := &twin{conns: make(chan net.Conn, 8), peers: make(chan cluster.MemberNo, 8)}
	ours, theirs := packetPair()
	exited := inBackground(func() error {
		defer theirs.Close()
		return serve(wireOn(theirs), nil, nil, slog.New(slog.DiscardHandler), func(h *host, _ Start) (engine, error) {
			e.h = h
			return e, nil
		})
	})
	s := attach(cfg, wireOn(ours))
	t.Cleanup(func() { s.Kill(); synctest.Wait() })
	return s, e, exited
}

func TestInvalidRequestsAreRefusedAndTheServerContinues(t *testing.T) {
	wantNoLeaks(t)
	dir, _ := member(t, authority(t), "a")
	synctest.Test(t, func(t *testing.T) {
		s, e, exited := serveTwin(t, Config{Start: Start{PKI: dir, Facts: granted(3)}})
		ask := func(kind string) error { return errOf(s.ask(soon(t), message{Kind: kind, files: fileWith(t, "")})) }
		wantErr(t, ask(kindConn), "has not been initialized")
		noErr(t, errOf(s.begin(t.Context())))
		wantErr(t, ask(kindStart), "already initialized")
		wantErr(t, ask("new"), `unknown request type "new"`)
		wantErr(t, ask(kindOrder), "does not specify an operation")
		for _, m := range []message{{Kind: kindFacts}, {Kind: kindDown}, {Kind: kindConn}, {Kind: kindConn, Conn: &Conn{}}} {
			m.files = fileWith(t, "")
			noErr(t, s.post(m))
		}
		s.Alone()
		s.Undrain()
		noErr(t, ask(kindAlive))
		wantEqual(t, "the first facts", e.facts, granted(3))
		synctest.Wait()
		s.SetFacts(granted(4))
		synctest.Wait()
		wantEqual(t, "the next facts", e.facts, granted(4))
		noErr(t, ask(kindStop))
		noErr(t, <-exited)
		wantEqual(t, "calls", e.heard(), "alone undrain close")
	})
}

func TestAServerWithoutAnIdentityReportsThatAndExits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, exited := serveTwin(t, Config{Start: Start{PKI: t.TempDir() + "/missing"}})
		wantErr(t, errOf(s.begin(t.Context())), "missing")
		noErr(t, <-exited)
	})
}

func TestFenceIsAnsweredBeforeTheServerWaitsForItsWork(t *testing.T) {
	dir, _ := member(t, authority(t), "a")
	synctest.Test(t, func(t *testing.T) {
		s, e, exited := serveTwin(t, Config{Start: Start{PKI: dir}})
		noErr(t, errOf(s.begin(t.Context())))
		e.h.wg.Go(func() { <-e.h.ctx.Done(); time.Sleep(time.Second) })
		drained := inBackground(func() error { return s.Drain(t.Context()) })
		synctest.Wait()
		began := time.Now()
		noErr(t, s.Fence(t.Context(), "a move"))
		wantEqual(t, "the time to fence", time.Since(began), 0)
		wantErr(t, <-drained, "canceled")
		noErr(t, <-exited)
		wantEqual(t, "the time to exit", time.Since(began), time.Second)
	})
}

func TestAnEmbeddedServerBehavesLikeAProcess(t *testing.T) {
	simulate(t, func(b *testbed) {
		t, cfg := b.T, Config{Page: fileWith(b.T, "")[0], Start: b.a.spec}
		defer cfg.Page.Close()
		embed := func() (*Server, error) {
			ours, theirs := packetPair()
			s, _, err := Embed(t.Context(), cfg, ours, theirs)
			return s, err
		}
		wantErr(t, errOf(embed()), "page")
		cfg.Page = b.a.lease.File()
		cfg.Start.PKI, _ = member(t, authority(t), "a")
		cfg.Start.Volumes[0].JournalSize = 1
		began := time.Now()
		wantErr(t, errOf(embed()), "invalid journal size")
		cfg.Start.Volumes[0].JournalSize = 16 << 20
		s, err := embed()
		noErr(t, err)
		defer s.Wait()
		defer s.Kill()
		wantEqual(t, "pid", s.Pid(), os.Getpid())
		pass(aliveEvery)
		s.mu.Lock()
		wantEqual(t, "requests, including a liveness probe", s.seq, 2)
		s.mu.Unlock()
		noErr(t, s.Stop(t.Context()))
		wantEqual(t, "the time of the test", time.Since(began), aliveEvery)
		c, other := memPipe()
		defer other.Close()
		wantEqual(t, "Give after the exit", s.Give(Conn{}, c), ErrGone)
		wantEqual(t, "the connection is closed", other.peerClosed(), true)
	})
}
