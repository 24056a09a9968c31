package commit

import (
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// PassesWithin bounds how long an order is given again that is refused for something that passes by itself. It passes within a fraction of a second, unless the machine is busy.
const PassesWithin = 5 * time.Second

// clocksTold bounds the wait for what the members' clocks say. A member that does not answer at first is called again after 5 s.
const clocksTold = 10 * time.Second

// passing is a refusal that passes by itself.
type passing struct {
	error
	what   string        // has to pass, as it stands behind "waiting for"
	within time.Duration // it does, at the latest
}

// Passing marks a refusal as one that passes by itself within a time: Persist gives its order again.
// what has to pass; it stands behind "waiting for".
func Passing(refusal error, what string, within time.Duration) error {
	return passing{refusal, what, within}
}

func (e passing) Unwrap() error { return e.error }

// Passes says whether a refusal passes by itself.
func Passes(err error) (passing, bool) {
	var own passing
	var r *plan.Refusal
	switch {
	case errors.As(err, &own):
		return own, true
	case errors.As(err, &r) && r.Soon:
		return passing{err, "a node to become ready: " + r.Why, PassesWithin}, true
	case errors.Is(err, decide.ErrMadeAnew):
		return passing{err, "the service to restart with its new spec", PassesWithin}, true
	}
	if few := (membership.FewClocks{}); errors.As(err, &few) {
		return passing{err, "a majority of the members to report their clocks", clocksTold}, true
	}
	return passing{}, false
}

// Persist gives an order, and again while it is refused for what passes by itself: a node that could take the service has just been started, or the service is being made anew
// for its new spec. `systemctl restart hanode && hanode switchover web` is what people write, and `hanode apply web.hcl && hanode switchover web`.
func Persist[T any](ctx context.Context, p api.Progress, give func() (T, error)) (T, error) {
	return PersistOn(ctx, RealClock{}, p, give)
}

// PersistOn is Persist with the caller's clock.
func PersistOn[T any](ctx context.Context, clock Clock, p api.Progress, give func() (T, error)) (T, error) {
	begin := clock.Now()
	for told := false; ; told = true {
		out, err := give()
		why, soon := Passes(err)
		if !soon || clock.Now().Sub(begin) > why.within {
			return out, err
		}
		if !told && p != nil {
			p(api.Step{Text: "waiting for " + why.what, State: "waiting"})
		}
		if clock.Sleep(ctx, 20*time.Millisecond) != nil {
			return out, err
		}
	}
}

// Clock is the time in which retries wait. The simulator has its own.
type Clock interface {
	Now() time.Time
	// Sleep blocks for d, or returns the error of ctx.
	Sleep(ctx context.Context, d time.Duration) error
}

// RealClock is the Clock of the Go runtime.
type RealClock struct{}

func (RealClock) Now() time.Time { return time.Now() }

func (RealClock) Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// PreferRefusal returns the refusal of a dry run on the active node, or own if that gives none within a second.
// Only the active node knows whether a standby can get in sync, because a change of the mode may be pending.
func PreferRefusal(ctx context.Context, own error, dryRun func(context.Context) (*api.Outcome, error)) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := dryRun(ctx); err != nil && api.AsError(err).Code == api.CodeRefused {
		return err
	}
	return own
}
