package specs

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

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
