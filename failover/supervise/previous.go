package supervise

import (
	"context"
	"errors"
	"fmt"

	"github.com/hanode/hanode/internal/base/cgroup"
)

// CleanPrevious kills what an earlier incarnation of the daemon left running and waits until nothing of it lives (rule
// V0: the successor's promise stands for its predecessor's, so this comes before Join is proposed). earlier are the
// Paths of earlier roots, as kept in the state directory: the daemon may have been started from another cgroup then.
// Nothing of the present incarnation may be in root yet.
func CleanPrevious(ctx context.Context, root *cgroup.Root, earlier ...string) error {
	roots := []*cgroup.Root{root}
	var errs []error
	for _, path := range earlier {
		if path == root.Path() {
			continue
		}
		r, err := cgroup.OpenPath(path)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("cannot clean up processes left in %s by a previous run: %w", path, err))
		case r != nil:
			defer r.Close()
			roots = append(roots, r)
		}
	}
	var groups []*cgroup.Group
	for _, r := range roots {
		g, err := r.Self()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		defer g.Close()
		errs = append(errs, g.Kill(), g.Thaw()) // all are hit before the first is waited for
		groups = append(groups, g)
	}
	own := len(groups)
	if units := root.Slice(); units != nil {
		errs = append(errs, units.Kill(), units.Thaw())
		groups = append(groups, units)
	}
	for _, scope := range root.EarlierScopes(earlier...) {
		errs = append(errs, scope.Kill())
		groups = append(groups, scope)
	}
	for i, g := range groups {
		if err := g.WaitEmpty(ctx); err != nil {
			errs = append(errs, fmt.Errorf("cannot kill the processes left by a previous run; reboot this host if the problem persists: %w", err))
			continue
		}
		if i < own { // systemd removes its slices and scopes
			errs = append(errs, g.RemoveBelow())
		}
	}
	return errors.Join(errs...)
}
