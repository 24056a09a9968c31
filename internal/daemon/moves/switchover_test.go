package moves

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func switchoverOfDB() Switchover {
	return Switchover{Kind: "switchover", Request: api.MoveRequest{Service: "db"}, Service: 1, Epoch: 1,
		From: &state.Member{No: 1, Name: "a"}, Fenced: true, Began: time.Now()}
}

func TestASwitchoverReportsWhereTheServiceIsWhicheverCallFails(t *testing.T) {
	for name, x := range map[string]struct {
		startsIn      time.Duration
		state, active string
		want          string
	}{
		"quick start":   {startTime, api.StateActive, "b", "db is active on b, epoch 2$"},
		"slow start":    {10 * time.Second, api.StateActive, "b", "db is active on b, epoch 2$"},
		"endless start": {time.Hour, api.StateActive, "b", "error: the failover is in effect, but was not confirmed"},
		"failed start":  {startTime, api.StateFailed, "b", "error: db is not ready on b"},
		"moved back":    {startTime, api.StateActive, "a", "error: db failed to start on b and is now on a"},
	} {
		t.Run(name, func(t *testing.T) {
			failEachCall(t, func(ctx context.Context, t *testing.T, f *faults) {
				e, s := newEnv(t, f, "a"), switchoverOfDB()
				e.startsIn, e.after.State, e.after.Active = x.startsIn, x.state, x.active
				out, err := e.mover.Switchover(ctx, s, "b", func(api.Step) {})
				if err == nil {
					out, err = e.mover.ConfirmMoves(ctx, KindFailover, s.Request, nil, func() ([]*api.Outcome, error) { return []*api.Outcome{out}, nil })
				}
				switch {
				case f.anyFailed("Move", "UntilService"):
					wantResult(t, out, err, "error: (injected failure|context canceled)")
				case ctx.Err() != nil && err != nil && api.AsError(err).Code == api.CodeTimeout:
					wantResult(t, out, err, "error: .*not (been )?confirmed")
				case x.state == api.StateFailed && !f.anyFailed("Status"):
					wantResult(t, out, err, x.want+".*exit status 1")
				default:
					wantResult(t, out, err, x.want)
				}
				if err == nil && (out.Decision == "" || out.OutageMs.D() != 7*time.Millisecond || !out.NoVIP) {
					t.Errorf("the outcome does not have the facts of the log: %+v", out)
				}
				if f.calls[0] != "Record" {
					t.Error("the request was not recorded before the node could be fenced")
				}
			})
		})
	}
}

func TestASwitchoverIsFollowedInTheLogIfItPowersOffItsNode(t *testing.T) {
	unreachable := api.Errorf(api.CodeUnreachable, "a is unreachable")
	for name, x := range map[string]struct {
		reply error // nil: the call hangs
		offIn time.Duration
		want  string
	}{
		"the call hangs":         {nil, 5 * time.Second, "db is active on b"},
		"the connection breaks":  {unreachable, 30 * time.Second, "db is active on b"},
		"the node is not fenced": {unreachable, time.Hour, "error: a is unreachable"},
		"the node refuses":       {api.Refusal("refused", "b is drained", ""), time.Second, "error: refused"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newEnv(t, new(faults), "b")
				defer time.AfterFunc(x.offIn, func() {
					e.grant("b")
					e.update(func(st *state.State) { st.Members[0].Fencing.OffAt = 1 })
				}).Stop()
				out, err := e.mover.FollowFenced(t.Context(), switchoverOfDB(), nil, func(ctx context.Context) (*api.Outcome, error) {
					if x.reply == nil {
						<-ctx.Done()
					}
					return nil, cmp.Or(x.reply, ctx.Err())
				})
				wantResult(t, out, err, x.want)
			})
		})
	}
}
