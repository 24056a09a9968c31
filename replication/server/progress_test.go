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

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
)

// slowEngine is an engine whose promotion applies one operation a minute, and whose orders have huge answers.
type slowEngine struct {
	twin
	operations uint64 // that the promotion needs
	hangsAt    uint64
	applied    atomic.Uint64
}

func (e *slowEngine) Lead(ctx context.Context, _ cluster.Epoch) (Led, error) {
	for e.applied.Load() < e.operations {
		select {
		case <-ctx.Done():
			return Led{}, ctx.Err()
		case <-time.After(time.Minute):
			e.applied.Store(min(e.applied.Load()+1, e.hangsAt))
		}
	}
	return Led{Applied: e.operations}, nil
}

func (e *slowEngine) Status() Status { return Status{Applied: e.applied.Load()} }

func (e *slowEngine) Order(context.Context, Order) (json.RawMessage, error) {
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

func TestAPromotionIsBoundedByProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := serveEngine(t, &slowEngine{operations: 10, hangsAt: 10}).Lead(t.Context(), 1); err != nil {
			t.Errorf("a slow promotion: %v", err)
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err := serveEngine(t, &slowEngine{operations: 10, hangsAt: 3}).Lead(ctx, 1)
		if stalled := time.Since(began) - 3*time.Minute; !errors.Is(err, context.DeadlineExceeded) || stalled < promotionStall || stalled > promotionStall+2*time.Second {
			t.Errorf("a promotion that hangs ends after %v with %v", stalled, err)
		}
	})
}

func TestAnOversizedAnswerIsAnErrorAndNotATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := serveEngine(t, new(slowEngine)).Order(soon(t), Order{}); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the order ends with %v", err)
		}
	})
}

func TestAStartEndsOnlyIfTheProcessDoesNotWork(t *testing.T) {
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
