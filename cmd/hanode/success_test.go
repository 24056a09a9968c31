package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// failingTarget moves a service at once, and reports its failure a minute later to a client that waits.
type failingTarget struct{ *apitest.Fake }

func (f failingTarget) Handlers() api.Handlers {
	h := f.Fake.Handlers()
	api.OpSwitchover.Bind(h, func(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
		if f.Do(func(st *api.Status) { st.Service(r.Service).Active = "b" }); !api.WantsConfirmation(ctx) {
			return new(api.Outcome), nil
		}
		p(api.Step{Text: "waiting until it is ready", State: api.StepMoved})
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Minute):
			return nil, api.Errorf(api.CodeFailed, "switchover failed and was rolled back")
		}
	})
	return h
}

func TestAMoveWithoutAStartIsNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		e, daemon := w.env(strings.NewReader(""), io.Discard, io.Discard), failingTarget{w.Fake}
		e.dial = func(string) (api.Backend, func()) { return daemon, func() {} }
		upgrade := &rollout{e: e, b: daemon}
		if err := upgrade.handOver(t.Context(), &upgrading{name: "a"}); err == nil || !strings.Contains(err.Error(), "rolled back") {
			t.Errorf("the upgrade would restart the only working node: %v", err)
		}
		if status := run(t.Context(), e, []string{"switchover", "db", "--yes", "--timeout", "5s"}); status != api.ExitTimeout {
			t.Errorf("exit status %d after a timeout", status)
		}
	})
}
