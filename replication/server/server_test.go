package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/page"
)

// scriptedProcess lets a test play the volume server's side of the control socket.
type scriptedProcess struct {
	*wire
	t *testing.T
}

func withScriptedProcess(t *testing.T, f func(*testing.T, *Server, scriptedProcess)) {
	wantNoLeaks(t)
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := packetPair()
		s := attach(Config{}, wireOn(ours))
		defer s.Kill()
		f(t, s, scriptedProcess{wireOn(theirs), t})
	})
}

func (p scriptedProcess) expect(kind string) message {
	p.t.Helper()
	m, err := p.receive()
	noErr(p.t, err)
	wantEqual(p.t, "request", m.Kind, kind)
	return m
}

func (p scriptedProcess) reply(kind string, answer message) {
	p.t.Helper()
	answer.Seq = p.expect(kind).Seq
	noErr(p.t, p.send(answer))
}

func TestRequestsReportRefusalsTimeoutsAndExits(t *testing.T) {
	for kind, request := range map[string]func(*Server, context.Context) error{
		kindStart:  func(s *Server, ctx context.Context) error { return errOf(s.begin(ctx)) },
		kindLead:   func(s *Server, ctx context.Context) error { return errOf(s.Lead(ctx, 1)) },
		kindStatus: func(s *Server, ctx context.Context) error { return errOf(s.Status(ctx)) },
		kindOrder:  func(s *Server, ctx context.Context) error { return errOf(s.Order(ctx, Order{})) },
		kindFence:  func(s *Server, ctx context.Context) error { return s.Fence(ctx, "") },
		kindDrain:  (*Server).Drain,
		kindStop:   (*Server).Stop,
	} {
		withScriptedProcess(t, func(t *testing.T, s *Server, p scriptedProcess) {
			ask := func() error { return request(s, context.Background()) }
			done := inBackground(ask)
			p.reply(kind, message{Err: "refused", Led: &Led{}})
			wantErr(t, <-done, "refused")

			wantErr(t, request(s, canceled()), fmt.Sprintf("did not respond to the %q request", kind))
			synctest.Wait()
			wantEqual(t, "pending requests", len(s.waiting), 0)
			p.reply(kind, message{}) // too late

			done = inBackground(ask)
			p.expect(kind)
			s.over()
			want := ErrGone
			if kind == kindFence || kind == kindStop {
				want = nil
			}
			wantEqual(t, kind+" during the exit", <-done, want)
			wantEqual(t, kind+" after the exit", ask(), want)
			s.SetFacts(cluster.Facts{})
			s.Wait()
		})
	}
}

func TestAStartNeedsAValidResponseWithinItsLimit(t *testing.T) {
	withScriptedProcess(t, func(t *testing.T, s *Server, p scriptedProcess) {
		done := inBackground(func() error { return errOf(s.begin(t.Context())) })
		p.reply(kindStart, message{})
		wantErr(t, <-done, "unexpected response")
		wantErr(t, errOf(s.begin(t.Context())), "no progress for 10m0s")
		s.cfg.Ready = time.Minute
		wantErr(t, errOf(s.begin(t.Context())), "no progress for 1m0s")
	})
}

func TestStopWaitsForTheExitAndWaitForTheGoroutines(t *testing.T) {
	withScriptedProcess(t, func(t *testing.T, s *Server, p scriptedProcess) {
		done := inBackground(func() error { return s.Stop(soon(t)) })
		p.reply(kindStop, message{})
		wantEqual(t, "Stop", <-done, context.DeadlineExceeded)
		began := time.Now()
		s.wg.Go(func() { time.Sleep(time.Minute) })
		s.over()
		s.Wait()
		wantEqual(t, "the time in Wait", time.Since(began), time.Minute)
	})
}

func TestEventsReachTheirHandlers(t *testing.T) {
	withScriptedProcess(t, func(t *testing.T, s *Server, p scriptedProcess) {
		var got string
		note := func(v ...any) { got += strings.TrimSpace(fmt.Sprintln(v...)) }
		handlers := Events{
			Replica:  func(c cluster.Copy) { note("replica", c.State) },
			CaughtUp: func(c cluster.CaughtUp) { note("caught up", c.Part) },
			Dial:     func(m cluster.MemberNo, ch link.Channel) { note("dial", int(m), ch) },
			Said:     func(s Said) { note("health", s.Text) },
			Higher:   func(e cluster.Epoch) { note("higher", uint64(e)) },
			Failed:   func(text string) { note("failed", text) },
			Deposed:  func(text string) { note("deposed", text) },
			Rewound:  func(r cluster.RewindResult) { note("rewound", r.Number) },
			Closed:   func(id uint64) { note("closed", id) },
			Alarm:    func(code, text string) { note("alarm", code, text) },
		}
		for want, m := range map[string]message{
			"replica away":   {Kind: kindReplica, Replica: &cluster.Copy{State: "away"}},
			"caught up true": {Kind: kindCaughtUp, Caught: &cluster.CaughtUp{Part: true}},
			"dial 2 stream":  {Kind: kindDial, Member: 2},
			"dial 3 memory":  {Kind: kindDial, Member: 3, Conn: &Conn{Channel: link.Memory}},
			"health x":       {Kind: kindSaid, Said: &Said{Text: "x"}},
			"higher 4":       {Kind: kindHigher, Epoch: 4},
			"failed x":       {Kind: kindFailed, Text: "x"},
			"deposed x":      {Kind: kindDeposed, Text: "x"},
			"rewound 5":      {Kind: kindRewound, Rewound: &cluster.RewindResult{Number: 5}},
			"closed 6":       {Kind: kindClosed, Conn: &Conn{ID: 6}},
			"alarm code x":   {Kind: kindAlarm, Err: "code", Text: "x"},
			"":               {Kind: kindReplica, files: fileWith(t, "")},
		} {
			got = ""
			for _, s.cfg.Events = range []Events{{}, handlers} {
				noErr(t, p.send(m))
				synctest.Wait()
			}
			closeAll(m.files)
			wantEqual(t, m.Kind, got, want)
		}
	})
}

func TestAServerThatIsExitingDoesNotCountAsHung(t *testing.T) {
	fence := func(s *Server, ctx context.Context) error { return s.Fence(ctx, "") }
	for _, end := range []func(*Server, context.Context) error{fence, (*Server).Stop} {
		withScriptedProcess(t, func(t *testing.T, s *Server, p scriptedProcess) {
			failed := make(chan string, 100)
			s.cfg.Events.Failed = func(text string) { failed <- text }
			watching := inBackground(func() error { s.watch(time.Second); return nil })
			for range 2 * aliveTicks {
				p.reply(kindAlive, message{})
			}
			wantEqual(t, "failures while it responds", len(failed), 0)
			p.expect(kindAlive)
			pass(2 * aliveTicks * time.Second)
			wantErr(t, end(s, canceled()), "did not respond")
			pass(time.Minute)
			wantEqual(t, "failures", len(failed), 2)
			p.close()
			<-watching
		})
	}
}

// fullSocket blocks each write until it is given a result.
type fullSocket struct {
	*packetPipe
	result chan error
}

func (s fullSocket) WriteMsgUnix([]byte, []byte, *net.UnixAddr) (int, int, error) {
	return 0, 0, <-s.result
}

func TestAFailedSendEndsAllRequestsAfterTheLastResponses(t *testing.T) {
	wantNoLeaks(t)
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := packetPair()
		full := fullSocket{ours, make(chan error)}
		s := attach(Config{}, wireOn(full))
		first := inBackground(func() error { return s.Drain(t.Context()) })
		full.result <- nil
		for range 2 {
			noErr(t, s.post(message{files: fileWith(t, "")}))
		}
		full.result <- syscall.EPIPE
		synctest.Wait()
		noErr(t, wireOn(theirs).send(message{Seq: 1, Err: "the last error"}))
		wantErr(t, <-first, "the last error")
		wantEqual(t, "a queued request", s.Drain(t.Context()), ErrGone)
		wantEqual(t, "a later message", s.post(message{files: fileWith(t, "")}), ErrGone)
	})
}

func TestOutputIsLoggedAndNeverBlocksTheProcess(t *testing.T) {
	wantNoLeaks(t)
	r, w, err := os.Pipe()
	noErr(t, err)
	written := inBackground(func() error {
		defer w.Close()
		return errOf(w.WriteString("first line\n" + strings.Repeat("x", 1<<20)))
	})
	var logged tail
	(&Server{log: slog.New(slog.NewTextHandler(&logged, nil))}).printed(r)
	noErr(t, <-written)
	wantText(t, logged.String(), `msg="first line" process=volume-server`)
}

func deadlinePage(t *testing.T) *page.Writer {
	p, err := page.Create("db")
	noErr(t, err)
	t.Cleanup(func() { p.Close() })
	return p
}

func TestAFailedLaunchLeaksNothing(t *testing.T) {
	wantNoLeaks(t)
	cfg := Config{Page: deadlinePage(t).File()}
	for _, call := range []string{"^socketpair", "^pipe", "^open /dev/null"} {
		wantReported(t, call, func() error { _, _, err := Launch(t.Context(), cfg); return err })
	}
}

func TestLaunchReturnsTheErrorOfTheProcess(t *testing.T) {
	_, _, err := Launch(t.Context(), Config{Page: deadlinePage(t).File()})
	wantErr(t, err, "1 to 255 volumes")
}

func TestTheProcessIgnoresTerminalSignalsAndExitsOnRequest(t *testing.T) {
	wantNoLeaks(t)
	s, _, err := Launch(t.Context(), Config{Page: deadlinePage(t).File(), Start: memoryOnly(t)})
	noErr(t, err)
	defer s.Wait()
	defer s.Kill()
	wantEqual(t, "pid", s.Pid(), s.child.Pid)
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM} {
		s.child.Signal(sig)
		noErr(t, errOf(s.Status(soon(t))))
	}
	noErr(t, s.Stop(soon(t)))
	wantEqual(t, "how it ended", s.Ended(), "exit status 0")
}

func TestTheSubcommandRefusesToRunWithoutADaemon(t *testing.T) {
	ours, control, err := pair()
	noErr(t, err)
	ours.close()
	defer control.Close()
	other := fileWith(t, "")[0]
	defer other.Close()
	for _, files := range [][]*os.File{nil, {other, other}, {control, other}} {
		cmd := exec.Command("/proc/self/exe", Subcommand)
		if cmd.ExtraFiles = files; files != nil {
			cmd.Args = append(cmd.Args, "db")
		}
		out, err := cmd.CombinedOutput()
		wantErr(t, err, "exit status 2")
		wantText(t, string(out), "only the daemon runs")
	}
}

// Launch waits for the exit, so it would hang otherwise.
func TestACanceledLaunchKillsTheProcess(t *testing.T) {
	s, _, err := Launch(canceled(), Config{Page: deadlinePage(t).File(), Start: memoryOnly(t)})
	if err == nil { // the response arrived before Launch looked at its context
		noErr(t, s.Stop(soon(t)))
		return
	}
	wantErr(t, err, "context canceled")
}

func TestTheLogOfTheProcessIsForwardedWithoutItsTimestamps(t *testing.T) {
	var logged tail
	cfg := Config{Page: deadlinePage(t).File(), Start: memoryOnly(t), Log: slog.New(slog.NewTextHandler(&logged, nil))}
	s, _, err := Launch(t.Context(), cfg)
	noErr(t, err)
	defer s.Wait()
	defer s.Kill()
	dialed, accepted := tcpPair(t)
	accepted.Close()
	noErr(t, s.Give(Conn{Peer: 2}, dialed))
	within(t, "the failed handshake is logged", func() bool { return logged.String() != "" })
	wantText(t, logged.String(), `msg="level=INFO msg=\"cannot establish`)
}

func TestARepeatedResponseIsIgnored(t *testing.T) {
	withScriptedProcess(t, func(t *testing.T, s *Server, p scriptedProcess) {
		watching := inBackground(func() error { s.watch(time.Second); return nil })
		probe := p.expect(kindAlive)
		for range 3 {
			noErr(t, p.send(probe))
		}
		done := inBackground(func() error { return s.Drain(soon(t)) })
		p.reply(kindDrain, message{})
		noErr(t, <-done)
		p.close()
		<-watching
	})
}
