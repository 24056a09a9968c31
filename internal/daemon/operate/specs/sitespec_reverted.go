package specs

import (
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/status"
)

// A block that is changed while the WAN link is down may never reach the other site. If that site
// then takes the service over, its older block replaces the change. This file reports that.

// callLastCopied asks for the block of a service as the other site last copied it from this one.
const callLastCopied = "spec-last-copied"

// copiedBy is the author of the spec versions that were copied from another site.
func copiedBy(site string) string { return "site " + site }

// lastChange is the newest of some versions, oldest first, that changed the block of a service and
// satisfies by; nil: none is kept.
func (b *Handlers) lastChange(versions []state.SpecVersion, service string, by func(*state.SpecVersion) bool) *state.SpecVersion {
	for i := len(versions) - 1; i >= 0; i-- {
		v := &versions[i]
		changed := i == 0 && v.N == 1 || i > 0 && b.blocks.BlockOf(string(v.Source), service) != b.blocks.BlockOf(string(versions[i-1].Source), service)
		if changed && by(v) {
			return v
		}
	}
	return nil
}

func (b *Handlers) versions() []state.SpecVersion {
	c := b.Cluster.Snapshot()
	return append(slices.Clone(c.State().Specs), c.State().Spec)
}

// lastCopied answers callLastCopied; "": that version is no longer kept.
func (b *Handlers) lastCopied(_ context.Context, from site.Caller, service string) (string, error) {
	v := b.lastChange(b.versions(), service, func(v *state.SpecVersion) bool { return v.Who == copiedBy(from.Site) })
	if v == nil {
		return "", nil
	}
	return b.blocks.BlockOf(string(v.Source), service), nil
}

// reverted returns an event for each of some services whose block is about to be replaced by that of
// another site, although that site has never received this site's last change to it, or no longer knows the block.
func (b *Handlers) reverted(ctx context.Context, other string, services, unknown []string) (events []*state.Event) {
	versions := b.versions()
	now := &versions[len(versions)-1]
	for _, name := range services {
		ours := b.blocks.BlockOf(string(now.Source), name)
		change := b.lastChange(versions, name, func(*state.SpecVersion) bool { return true })
		if ours == "" || change == nil || change.Who == copiedBy(other) {
			if slices.Contains(unknown, name) {
				events = append(events, &state.Event{Kind: status.EventReverted, Object: name, Severity: "warn",
					Text: fmt.Sprintf("The block of %s was replaced by one from %s that may be older, as after a restore there. To see the replaced block, run on %s: hanode spec show %d",
						name, other, b.Self, now.N)})
			}
			continue
		}
		var theirs string
		err := b.Sites.Call(ctx, other, "", callLastCopied, name, &theirs)
		if theirs == ours && !slices.Contains(unknown, name) { // an equal text may be from before a change at that site
			continue
		}
		verdict := "never reached " + other + " and was replaced"
		if err != nil || theirs == "" {
			verdict = "may not have reached " + other + " and was replaced"
		}
		events = append(events, &state.Event{Kind: status.EventReverted, Object: name, Severity: "warn",
			Text: fmt.Sprintf("The change that %s made to %s in spec version %d %s by the service block of %s. To see the replaced block, run on %s: hanode spec show %d",
				change.Who, name, change.N, verdict, other, b.Self, now.N)})
	}
	return events
}
