package operate

import (
	"context"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// dryRunWait bounds how long the dry runs of its remedies delay a refusal or a plan.
const dryRunWait = 2 * time.Second

// inDryRun marks the context of such a dry run, whose own remedies nobody reads.
type inDryRun struct{}

// QualifyError implements api.ErrorQualifier. It withdraws each remedy whose handler refuses a dry run.
func (b *Backend) QualifyError(ctx context.Context, err error) error {
	if ctx.Value(inDryRun{}) == nil {
		ctx, cancel := context.WithTimeout(context.WithValue(ctx, inDryRun{}, true), dryRunWait)
		defer cancel()
		api.AsError(err).Withdraw(func(c api.Command) bool { return b.refuses(ctx, c) })
	}
	return b.qualifyNotFound(err)
}

// admit implements api.Admission.
func (b *Backend) admit(ctx context.Context, c api.Command) *api.Error {
	if ctx.Value(inDryRun{}) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, inDryRun{}, true), dryRunWait)
	defer cancel()
	if _, err := c.DryRun().Run(ctx, b); err != nil && ctx.Err() == nil && api.AsError(err).Code == api.CodeRefused {
		return api.AsError(err)
	}
	return nil
}

// refuses is false if the dry run has no answer in time. Its caller has no name, so a denial says nothing either.
func (b *Backend) refuses(ctx context.Context, c api.Command) bool {
	if c.Op == api.OpRecover.Operation { // its dry run reads the whole Raft log, and the disk may be why the quorum is lost
		return !b.upkeep.MayRecover()
	}
	_, err := c.DryRun().Run(ctx, b)
	if err == nil {
		return false
	}
	code := api.AsError(err).Code
	return code == api.CodeRefused || ctx.Err() == nil && code != api.CodeDenied
}
