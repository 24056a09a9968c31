package server

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
)

// wordyEngine is an engine whose orders have huge answers.
type wordyEngine struct{ twin }

func (e *wordyEngine) Order(context.Context, Order) (json.RawMessage, error) {
	return json.Marshal(strings.Repeat("x", maxMessage))
}

// serveEngine connects a daemon's end to an engine through an in-memory socket.
func serveEngine(t *testing.T, e engine) *Server {
	ours, theirs := packetPair()
	h := &host{wire: &wire{conn: theirs, buf: make([]byte, maxPacket)}, log: slog.New(slog.DiscardHandler), eng: e, conns: new(conns), ctx: t.Context()}
	h.wg.Go(func() {
		for m, err := h.wire.receive(); err == nil; m, err = h.wire.receive() {
			h.handle(m)
		}
	})
	s := attach(Config{}, &wire{conn: ours, buf: make([]byte, maxPacket)})
	t.Cleanup(func() {
		s.hangUp()
		s.wg.Wait()
		h.wg.Wait()
	})
	return s
}

func TestWorkMayTakeAsLongAsItMakesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const works, limit = 10 * time.Minute, 2 * time.Minute
		began := time.Now()
		ctx, cancel := UntilStalled(t.Context(), limit, func() uint64 { return uint64(min(time.Since(began), works) / time.Minute) })
		defer cancel()
		<-ctx.Done()
		if took := time.Since(began); took != works+limit || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			t.Errorf("it ends after %v with %v", took, context.Cause(ctx))
		}
	})
}

func TestAnOversizedAnswerIsAnErrorAndNotATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := serveEngine(t, new(wordyEngine)).Order(soon(t), Order{}); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the order ends with %v", err)
		}
	})
}

func TestAStartEndsOnlyIfTheProcessDoesNotWork(t *testing.T) {
	t.Parallel()
	opening := func(script string, limit time.Duration) (context.Context, *atomic.Uint64) {
		cmd := exec.Command("sh", "-c", script)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		s := &Server{child: &launch.Running{Pid: cmd.Process.Pid}, cfg: Config{Opening: new(atomic.Uint64)}}
		ctx, cancel := s.whileOpening(t.Context(), limit)
		t.Cleanup(func() { cancel(); cmd.Process.Kill(); cmd.Wait() })
		return ctx, s.cfg.Opening
	}
	idle, _ := opening("exec sleep 600", time.Second)
	_, progress := opening("while :; do :; done", time.Minute)
	within(t, "the start of the idle process is given up", func() bool { return idle.Err() != nil })
	within(t, "the busy process makes progress", func() bool { return progress.Load() >= 2 })
}
