package members

import (
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// MemberSet changes the addresses of a member.
func (b *Handlers) MemberSet(ctx context.Context, r api.MemberRequest, p api.Progress) (*api.Outcome, error) {
	if err := b.Commits.KnownMember(r.Name); err != nil {
		return nil, err
	}
	var m state.Member
	var level uint64
	c := b.Cluster.Snapshot()
	if have := c.State().MemberByName(r.Name); have != nil {
		m, level = *have, c.State().FeatureLevel
	}
	if len(m.Addrs) == 0 {
		return nil, api.UnknownMember(r.Name)
	}
	was, refused := membership.LocationOf(&m), "change of "+r.Name+" refused"
	next, err := changed(was, r)
	if err != nil {
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	}
	if len(next.ReachedAt) > 0 && level < state.KnowsMachines {
		return nil, api.Refusal(refused, fmt.Sprintf("--reached-at requires feature level %d, but the cluster is at level %d", state.KnowsMachines, level),
			"upgrade all members to this version, then run hanode upgrade finish")
	}
	if len(was.ReachedAt) > 0 && len(next.ReachedAt) == 0 && len(r.ReachedAt) == 0 {
		return nil, api.Refusal(refused, fmt.Sprintf("%s is behind NAT at %v, but no public address was given for the new address", r.Name, was),
			`add --reached-at PUBLIC-IP, or --reached-at "" if it is no longer behind NAT`)
	}
	text := r.Name + " was updated"
	if !slices.Equal(was.Addrs, next.Addrs) {
		text += "; its daemon listens on the new addresses after its next restart"
		addrs, _, err := next.Parsed()
		if err == nil {
			_, err = commit.Persist(ctx, p, func() (any, error) { return nil, b.reachable(r.Name, addrs) })
		}
		if err != nil {
			return nil, commit.RefusalOf(err)
		}
	}
	if via := b.onlyThrough(&m, next); via != "" {
		return nil, api.Refusal(refused, fmt.Sprintf("%s reaches it only at %s, which --reached-at would remove", b.Self, via),
			"change the NAT or stop hanode on "+r.Name+" first, then run this command again")
	}
	return b.Commits.CommitOne(ctx, r.Order, "member-set", "change the addresses of "+r.Name, "the addresses of "+r.Name+" were changed", text,
		&state.Command{MemberSet: &state.MemberSet{Name: r.Name, Addrs: next.Addrs, ReachedAt: next.ReachedAt}})
}

// changed applies a request to a location. --advertise replaces all addresses, and --link alone replaces all but the first.
func changed(was membership.Location, r api.MemberRequest) (membership.Location, error) {
	advertise, links := r.Advertise, r.Links
	if advertise == "" {
		if advertise = was.Addrs[0]; !r.SetLinks && len(links) == 0 {
			links = was.Addrs[1:]
		}
	}
	next, err := membership.ParseLocation(advertise, links, r.ReachedAt)
	if len(r.ReachedAt) == 0 {
		next = was.With(next.Addrs)
	}
	return next, err
}

// onlyThrough returns a public address that next lacks, if all working paths from this node to the member use such addresses.
func (b *Handlers) onlyThrough(m *state.Member, next membership.Location) (via string) {
	for _, l := range b.Mesh.Links() {
		if l.Peer != m.ID || !l.Up {
			continue
		}
		if l.Via == l.Remote || slices.Contains(next.FromOutside(), l.Via.String()) {
			return ""
		}
		via = l.Via.String()
	}
	return via
}
