package specs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// A group fails over as a unit, so a new member without a usable replica would block the others. A site that copies the
// block of a new member therefore leaves it out of the compiled group until it could take it over (A6).

// joinEvery is how often deferred members are examined.
const joinEvery = 500 * time.Millisecond

// completeJoins adds the deferred members that are ready to their groups, and reports whether there were any to examine.
func (b *Handlers) completeJoins(ctx context.Context) (pending bool) {
	if c := b.Cluster.Snapshot(); !c.Joined() || len(c.State().Compiled().Joining()) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	in := b.inForce()
	var ready, waiting []string
	for _, name := range in.spec.Joining() {
		if b.mayJoin(ctx, in.shared, name) {
			ready = append(ready, name)
		} else {
			waiting = append(waiting, name)
		}
	}
	if len(ready) > 0 {
		if err := b.join(ctx, &in, ready, waiting); err != nil {
			b.Log.Debug("cannot add services to their groups yet", "services", ready, "err", err)
		}
	}
	return true
}

// mayJoin reports whether a deferred member is at the site of its group, and would not keep that from failing over.
func (b *Handlers) mayJoin(ctx context.Context, shared []snapshot.Shared, name string) bool {
	s := snapshot.SharedNamed(shared, name)
	if s == nil {
		return true // it no longer has a second site
	}
	away := s.State == api.SiteAway
	if slices.ContainsFunc(shared, func(o snapshot.Shared) bool {
		return cmp.Or(o.Group, o.Spec.Joins) == s.Spec.Joins && (o.Holder != s.Holder || away && o.Failover == "automatic" && s.Failover != "automatic")
	}) {
		return false
	}
	return !away || b.CanTakeOver(ctx, name)
}

// join compiles the present text again. Every node tries, and the log accepts the first.
func (b *Handlers) join(ctx context.Context, in *inForce, ready, waiting []string) error {
	next, err := in.parseCopy(in.source)
	if err != nil {
		return err
	}
	next.DeferJoins(waiting)
	compiled, err := next.Encode()
	if err != nil {
		return err
	}
	why := "the group membership of " + strings.Join(ready, ", ") + " took effect at this site"
	o, err := b.Member.Commit(ctx, &state.Command{Who: "policy", Reason: why,
		SpecApply: &state.SpecApply{Base: in.version, Source: []byte(in.source), Compiled: compiled},
		Decision:  &state.Decision{Kind: "apply", OrderedBy: "policy", Outcome: "done", Sentence: fmt.Sprintf("spec version %d: %s", in.version+1, why)}})
	if err = cmp.Or(err, o.Err()); err == nil {
		b.News.Wait(ctx, func() bool { return b.News.Reached(o.Index) })
	}
	return err
}

// deferred returns the members that a copied spec leaves out of their groups: those that wait already, and the new ones
// that another site owns. A service that is in a group here is never among them, because the owner may rely on that (A5).
func (in *inForce) deferred(next *cluster.Spec) []string {
	if in.level < cluster.LevelEvidence { // an older node would accept a planned move of the incomplete group
		return nil
	}
	names := in.spec.Joining()
	isKnown := func(m *cluster.ServiceSpec) bool { return in.spec.Service(m.Name) != nil }
	for i := range next.Services {
		s := &next.Services[i]
		was := snapshot.SharedNamed(in.shared, s.Name)
		isNew := !isKnown(s) || in.spec.Service(s.Name).Group == "" && was != nil && was.State == api.SiteAway
		if isNew && slices.ContainsFunc(next.Members(s.Group), isKnown) {
			names = append(names, s.Name)
		}
	}
	return names
}
