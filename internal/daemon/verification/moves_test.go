package verification

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/inventory"
)

var toA = inventory.Move{Service: "web", From: "b", To: "a"}

func TestAFailedCheckOnTheTargetRefusesAMove(t *testing.T) {
	inCluster(t, daemontest.Config{Spec: licensed}, func(f *fixture) {
		ctx, cancel := context.WithCancel(f.t.Context())
		defer cancel()
		move := func(o api.Order, n int) error {
			return errorOf(f.v.VerifyMoves(ctx, o, "drain", nil, slices.Repeat([]inventory.Move{toA}, n)...))
		}
		f.want(must(f.v.VerifyTargets(ctx, "drain", []inventory.Move{toA, {Service: "deleted"}})), "[]")
		f.command = func(context.Context) (launch.Result, error) {
			time.Sleep(3 * time.Second) // longer than the built-in checks may take
			return launch.Result{Code: 1}, nil
		}
		f.want(move(api.Order{}, 1), "drain refused: web would fail on a", "(check user.web.license) (do: ", "--skip-verify")
		f.want(move(api.Order{}, 5), "hanode verify lists 2 more")
		f.want(move(api.Order{SkipVerify: true}, 1), "<nil>")
		cancel()
		f.want(move(api.Order{}, 1), "context canceled")
		f.statusErr = errors.New("no status")
		f.want(move(api.Order{}, 1), "no status")
	})
}

func TestATargetThatCannotBeVerifiedCausesOneWarning(t *testing.T) {
	inCluster(t, daemontest.Config{Spec: licensed}, func(f *fixture) {
		f.c.Down("b")
		f.command = func(context.Context) (launch.Result, error) { return launch.Result{}, errors.New("cannot fork") }
		for to, want := range map[string]string{
			"a": "check user.web.license was skipped on a: cannot fork", "b": "the checks of b were skipped: b is unreachable",
		} {
			for plan, wantSteps := range map[bool]string{true: "[]", false: "[warning: " + want + "]"} {
				var steps []string
				progress := func(s api.Step) { steps = append(steps, s.Text) }
				f.want(must(f.v.VerifyMoves(f.t.Context(), api.Order{Plan: plan}, "", progress, inventory.Move{Service: "web", To: to})), "["+want+"]")
				f.want(steps, wantSteps)
			}
		}
	})
}
