package desk

import (
	"context"
	"slices"

	"github.com/hanode/hanode/internal/api"
)

// TargetVerifier runs the checks that precede planned moves. what names the command, as in "switchover of db to b".
type TargetVerifier func(ctx context.Context, what string, moves []Move) (warnings []string, refusal error)

// VerifyMoves refuses planned moves whose target could not run the service, unless the command overrides this.
// It reports the warnings as progress, and returns them for a plan.
func (b *Desk) VerifyMoves(ctx context.Context, o api.Order, what string, p api.Progress, moves ...Move) ([]string, error) {
	if o.SkipVerify || b.Targets == nil || len(moves) == 0 {
		return nil, nil
	}
	warnings, err := b.Targets(ctx, what, moves)
	if !o.Plan {
		for _, w := range warnings {
			TellStep(p, "warning: %s", w)
		}
	}
	return warnings, err
}

// BlockingFailures returns the failures of the last verifications that would refuse a planned move. A failover would probably fail too.
func (b *Desk) BlockingFailures() []api.VerifyFinding {
	if b.Verified == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(b.Verified()), func(f api.VerifyFinding) bool { return !f.BlocksMove })
}
