package specs

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
)

// isSafeRevert reports whether next restores the previous version of the spec without affecting data. The nodes have run
// that version, so the revert does not depend on their answers.
func isSafeRevert(st *state.State, next *cluster.Spec) bool {
	for _, v := range st.Specs {
		if v.N > 0 && v.N == st.Spec.N-1 {
			previous, err := cluster.DecodeSpec(v.Compiled)
			return err == nil && len(spec.Diff(previous, next)) == 0 && moves.IsRevertible(previous, st.Compiled())
		}
	}
	return false
}

// resetFailoverLimits follows the change from old to next. If next restores an earlier version, it resets the limit of
// the services that it changes and that have failed over since that version was replaced. It returns notes on those.
func (b *Handlers) resetFailoverLimits(ctx context.Context, o api.Order, old, next *cluster.Spec) (notes []string) {
	st := b.Cluster.Snapshot().State()
	var replaced int64
	for i := 1; i < len(st.Specs); i++ {
		if bytes.Equal(st.Specs[i-1].Source, st.Spec.Source) {
			replaced = st.Specs[i].At
		}
	}
	if replaced == 0 {
		return nil
	}
	changes := spec.Diff(old, next)
	for _, s := range st.Services {
		if !spec.Touched(changes, s.Name) || !slices.ContainsFunc(s.Moves, func(at int64) bool { return at >= replaced }) {
			continue
		}
		note := "the failover count of " + s.Name + " was reset"
		if _, err := b.Services.Desire(ctx, api.Order{Who: o.Who, Reason: "its spec was reverted"}, s.Name, "clear", 0); err != nil {
			note = fmt.Sprintf("the failover count of %s was not reset (%s)", s.Name, api.AsError(err).What)
		}
		notes = append(notes, note)
	}
	return notes
}
