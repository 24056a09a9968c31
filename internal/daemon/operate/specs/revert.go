package specs

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/operate/services"
)

// revertible lists the blocks and keys that have no bearing on where data is kept, or for how long. A spec that changes
// anything else is never reverted automatically.
var revertible = []string{"process", "check", "hook", "on_failure", "vip", "healthy", "detection", "hostname", "same_files",
	"priority", "load", "failover", "failback", "failback_after", "alert", "verify"}

// confirm waits for the effect of next, which has replaced old.
func (b *Handlers) confirm(ctx context.Context, o api.Order, before *api.Status, old *inForce, next *cluster.Spec, p api.Progress) error {
	ctx, version := context.WithoutCancel(ctx), old.version+1
	revert := func() (string, error) {
		for _, c := range spec.Diff(old.spec, next) {
			if !slices.Contains(revertible, c.Block()) {
				return "", api.Refusal("rollback refused", "only an operator can revert the change of "+strings.TrimSpace(c.Service+" "+c.Key),
					fmt.Sprintf("correct the spec with hanode spec edit, or review hanode spec revert %d --plan", old.version))
			}
		}
		// It has neither Remove nor Discard, and is refused if another spec has been applied since.
		r := api.ApplyRequest{Order: api.Order{Who: o.Who, Reason: fmt.Sprintf("rollback of version %d", version)},
			Text: old.source, SpecVersion: version}
		out, err := b.Apply(api.WithoutWaitForReady(ctx), r, nil)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("The previous spec was restored as version %d", out.Spec), nil
	}
	return b.Services.ConfirmSpec(ctx, services.SpecChange{Order: o, Before: before, Old: old.spec, New: next, Version: version,
		Revert: revert}, p)
}
