package specs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
)

// A service with a remote block stands in the specs of both sites, as the same text. The site that
// holds the service owns that text. The other site copies each version into its own spec.

const (
	callCheckBlocks = "spec-check"
	copyAgain       = 5 * time.Second // after a copy has failed
)

// parse compiles a text as this site would run it.
func (in *inForce) parse(file, text string) (*cluster.Spec, spec.Diagnostics) {
	return spec.Parse(file, []byte(text), spec.WithMembers(in.members...), spec.AtSite(in.site), spec.WithArbiter(in.arbiter))
}

// unlinked stands in for the nodes of sites whose link was ended while they shared a service.
// So the rest of the spec can still be changed.
func unlinked(st *state.State, all []snapshot.Shared) (guests []spec.Member) {
	for _, s := range all {
		if s.Remote.Site != "" && !st.Linked(s.Peer) {
			for _, name := range append([]string{"nodes of " + s.Peer}, s.Remote.Nodes...) {
				guests = append(guests, spec.Member{Name: name, Role: cluster.RoleGuest, Site: s.Peer})
			}
		}
	}
	return guests
}

// withAway adds to a file the services that another site holds, unless it has or removes them.
func (in *inForce) withAway(r *api.ApplyRequest) string {
	var away []spec.ServiceText
	var blocks BlockCache
	for _, s := range in.shared {
		if s.State == api.SiteAway && blocks.BlockOf(r.Text, s.Name) == "" && !slices.Contains(r.Remove, s.Name) {
			away = append(away, spec.ServiceText{Service: s.Name, Text: blocks.BlockOf(in.source, s.Name)})
		}
	}
	return spec.WithBlocks(r.Text, away...)
}

// ownedHere refuses changes to services that another site holds, and says where to make them.
func (b *Handlers) ownedHere(in *inForce, next *cluster.Spec, text string, changes []spec.Change) error {
	elsewhere := func(service, holder string) error {
		return api.Refusal("apply refused", fmt.Sprintf("the file changes service %s, which is owned by site %s", service, holder),
			fmt.Sprintf("apply the change on a node at %s, and it is copied to this site automatically. You can omit %s from files that you apply here", holder, service))
	}
	for _, s := range in.shared {
		// The same text compiles to more nodes after one has joined.
		changed := spec.Touched(changes, s.Name) && b.blocks.BlockOf(text, s.Name) != b.blocks.BlockOf(in.source, s.Name)
		switch {
		case s.Followed && next.Service(s.Name) == nil:
			return stillShared(&s)
		case !changed, s.State == api.SiteHere:
		case next.Service(s.Name) == nil && b.Sites.Visit(s.Peer).Told.Block(s.Name) == nil: // nobody there could delete it
		case s.State == api.SiteAway:
			return elsewhere(s.Name, s.Holder)
		default:
			return api.Refusal("apply refused", fmt.Sprintf("the file changes service %s, but it is not yet known which site owns it", s.Name), "hanode site status")
		}
	}
	for i := range next.Services {
		s := &next.Services[i]
		other := s.OtherSite()
		if was := snapshot.SharedNamed(in.shared, s.Name); other == "" || was != nil && was.Peer == other {
			continue
		}
		told := b.Sites.Visit(other).Told
		switch there := told.Block(s.Name); {
		case s.Home != "" || there != nil && there.Held:
			return elsewhere(s.Name, other)
		case there != nil && (in.spec == nil || in.spec.Service(s.Name) == nil):
			return api.Refusal("apply refused", fmt.Sprintf("%s has data from an earlier service named %s, which the new service would overwrite", other, s.Name),
				fmt.Sprintf("to keep that data, run these commands at %s, then link the sites again: %s ; %s. To discard it, run there: hanode apply --remove %s FILE", other,
					api.OpSiteRemove.Command(api.SiteRequest{Site: in.site}), api.OpSiteFailover.Command(api.SiteMoveRequest{Service: s.Name}), s.Name))
		}
	}
	return nil
}

// stillShared refuses to delete a service that the other site may still take over (T14).
func stillShared(s *snapshot.Shared) error {
	remedy := "remove its remote block first (hanode spec edit), then delete the service"
	if s.Remote.Site == "" {
		remedy = fmt.Sprintf("%s releases the service once that site is linked, reachable and has a quorum (see hanode site status). If it is permanently lost: %s", s.Peer, giveUp(s.Peer))
	}
	return api.Refusal("apply refused", fmt.Sprintf("the file deletes service %s, which %s may still take over", s.Name, s.Peer), remedy)
}

// blockCheck is what the other site finds in blocks that are about to be applied.
type blockCheck struct {
	Problems, Warnings []spec.Problem
	Facts              map[string][]spec.Facts // of its nodes, by service; older versions send none
	Stored             storedFiles             // likewise
	Replaced           map[string]time.Time    // likewise; see lostRestorePoints
}

func remoteBlock(site string) string { return "remote " + strconv.Quote(site) }

// checkThere asks the other sites whether they could run the changed services. A site that does
// not answer causes a warning. It has no entry in Stored and Replaced, so a change that could delete its data needs --discard.
func (b *Handlers) checkThere(ctx context.Context, next *cluster.Spec, text string, changed []string, p api.Progress) (all blockCheck) {
	all.Problems, all.Stored, all.Replaced = b.tooSlow(ctx, next), storedFiles{}, map[string]time.Time{}
	bySite := map[string][]site.Block{}
	for _, name := range changed {
		if other := next.Service(name).OtherSite(); other != "" {
			bySite[other] = append(bySite[other], site.Block{Service: name, Text: b.blocks.BlockOf(text, name), Held: true, Term: math.MaxUint64})
		}
	}
	for _, other := range slices.Sorted(maps.Keys(bySite)) {
		commit.TellStep(p, "validating the changes at %s", other)
		var found blockCheck
		if err := peers.CallOne(ctx, b.Sites, other, callCheckBlocks, bySite[other], &found); err != nil {
			found.Warnings = []spec.Problem{{Service: bySite[other][0].Service, Where: remoteBlock(other), What: fmt.Sprintf("cannot validate the change at %s: %v", other, err),
				Remedy: "that site receives the change when it is reachable again. If it takes over the service before then, its older service block replaces this change (see hanode site status)"}}
		} else if len(found.Problems) == 0 {
			var names []string
			for _, k := range bySite[other] {
				names, all.Stored[k.Service] = append(names, k.Service), found.Stored[k.Service]
				all.Replaced[k.Service] = found.Replaced[k.Service]
			}
			differences, warnings := b.compareWith(ctx, next, other, names, found.Facts)
			found.Problems, found.Warnings = differences, append(found.Warnings, warnings...)
		}
		all.Problems, all.Warnings = append(all.Problems, found.Problems...), append(all.Warnings, found.Warnings...)
	}
	return all
}

// tooSlow finds a new max_rate that is below what the service writes now. Compression may make up
// for that, and on_lag = "slow" asks for it.
func (b *Handlers) tooSlow(ctx context.Context, next *cluster.Spec) (problems []spec.Problem) {
	for _, s := range next.Services {
		for _, r := range s.Remotes {
			if r.MaxRate == 0 || r.Compress || r.OnLag == "slow" {
				continue
			}
			now, err := status.DataOf(b.Cluster.Snapshot(), s.Name)
			if err != nil || slices.ContainsFunc(now.Spec.Remotes, func(was cluster.RemoteSpec) bool { return was.MaxRate == r.MaxRate }) {
				continue
			}
			if written := b.writeRate(ctx, s.Name); written > r.MaxRate {
				problems = append(problems, spec.Problem{Service: s.Name, Where: "remote " + strconv.Quote(r.Site),
					What:   fmt.Sprintf("%s currently writes %s/s, but max_rate allows only %s/s, so the replication lag would keep growing", s.Name, human.Bytes(human.RoundUp(written)), spec.FormatSize(r.MaxRate)),
					Remedy: `raise max_rate, or set compress = true or on_lag = "slow"; if this is a temporary burst, apply again afterward`})
			}
		}
	}
	return problems
}

// AnswerOtherSites registers what the nodes of other sites may ask about specs.
func (b *Handlers) AnswerOtherSites(s *site.Sites) {
	site.Answer(s, callCheckBlocks, b.checkBlocks)
	site.Answer(s, callLastCopied, b.lastCopied)
	site.Answer(s, callUnknownBlocks, b.unknownBlocks)
}

// writeRate is how many bytes a service has written each second of late; 0 if nobody says.
func (b *Handlers) writeRate(ctx context.Context, service string) (bytes int64) {
	st, err := b.Volumes.Volume(ctx, api.VolumeRequest{Action: api.VolumeStatus, Service: service}, nil)
	if err != nil {
		return 0
	}
	for _, n := range st.Nodes {
		sum := int64(0)
		for _, v := range n.Volumes {
			sum += v.RateBytes
		}
		bytes = max(bytes, sum)
	}
	return bytes
}

// checkBlocks answers checkThere.
func (b *Handlers) checkBlocks(ctx context.Context, from site.Caller, blocks []site.Block) (out blockCheck, _ error) {
	if len(blocks) == 0 {
		return out, nil
	}
	in := b.inForce()
	text, names, err := in.withBlocks(from.Site, blocks)
	var next *cluster.Spec
	if err == nil {
		next, err = in.parseCopy(text)
	}
	if err != nil {
		out.Problems = []spec.Problem{{Service: blocks[0].Service, Where: "remote " + strconv.Quote(in.site), What: err.Error(), Remedy: "change this service, or the spec of " + in.site}}
		return out, nil
	}
	compiled, err := next.Encode()
	if err != nil {
		return out, err
	}
	out.Stored, out.Replaced = storedFiles{}, map[string]time.Time{}
	found, warnings := b.validateEverywhere(ctx, next, compiled, names, out.Stored, nil)
	for _, f := range found {
		// A node may be down. In a network that spans both sites, the holder answers at the address.
		if f.Where == "node" || f.InUse {
			warnings = append(warnings, f)
			continue
		}
		if strings.HasPrefix(f.Where, "vip") {
			f.Remedy += fmt.Sprintf("; to use an address at only one site, set sites = [%q]", from.Site)
		}
		out.Problems = append(out.Problems, f)
	}
	var asked []string
	for _, k := range blocks {
		if is := next.Service(k.Service); is != nil {
			asked = append(asked, k.Service)
			out.Replaced[k.Service], _ = b.mayDeleteRestorePoints(in.spec.Service(k.Service), is)
		}
	}
	warnings = append(warnings, unplacedAfterFailover(b.Cluster.Snapshot().State(), next, in.site, from.Site)...)
	out.Warnings, out.Facts = warnings, b.factsOf(ctx, next, asked)
	return out, nil
}

// withBlocks is this site's spec with the blocks that another site holds, and the services that change.
// A block whose name is taken here is left out, and named in the error.
func (in *inForce) withBlocks(from string, blocks []site.Block) (text string, changed []string, taken error) {
	var copies []spec.ServiceText
	for _, k := range blocks {
		here := snapshot.SharedNamed(in.shared, k.Service)
		switch known := in.spec != nil && in.spec.Service(k.Service) != nil; {
		case !k.Held:
		case known && (here == nil || here.Peer != from):
			taken = fmt.Errorf("%s already has a different service named %s", in.site, k.Service)
		case known && (here.State != api.SiteAway || k.Term < here.Term): // one of the two has yet to hear of a move
		case !known || !strings.Contains(in.source, k.Text):
			copies, changed = append(copies, spec.ServiceText{Service: k.Service, Text: k.Text}), append(changed, k.Service)
		}
	}
	return spec.WithBlocks(in.source, copies...), changed, taken
}

func (in *inForce) parseCopy(text string) (*cluster.Spec, error) {
	next, ds := in.parse("spec", text)
	if len(ds) > 0 {
		return nil, fmt.Errorf("the service conflicts with the spec of %s: %s: %s", in.site, ds[0].Where, ds[0].What)
	}
	// This node understands the text, but older nodes of this site would ignore parts of the compiled spec. A linked site has at least LevelSites.
	if needs := spec.NeedsLevel(next, max(in.level, cluster.LevelSites)); len(needs) > 0 {
		return nil, fmt.Errorf("service %s: %s require feature level %d, but site %s is at level %d. Upgrade its members, then run hanode upgrade finish there",
			needs[0].Service, needs[0].What, needs[0].Level, in.site, in.level)
	}
	return next, nil
}

// copyOf is the command that makes this site's spec follow another site's word; nil: none is needed
// or possible. An error beside a command names a block that was left out.
func (in *inForce) copyOf(told *site.Told) (*state.Command, error) {
	text, copied, taken := in.withBlocks(told.Site, told.Blocks)
	var gone []string
	var removals []spec.ServiceText
	for _, s := range in.shared {
		if s.State == api.SiteAway && s.Peer == told.Site && slices.Contains(told.Unshared, s.Name) {
			removals, gone = append(removals, spec.ServiceText{Service: s.Name}), append(gone, s.Name)
		}
	}
	if text = spec.WithBlocks(text, removals...); text == in.source {
		return nil, taken
	}
	next, err := in.parseCopy(text)
	if err != nil {
		return nil, err
	}
	next.DeferJoins(in.deferred(next))
	compiled, err := next.Encode()
	if err != nil {
		return nil, err
	}
	why := fmt.Sprintf(state.CopiedFrom+" at %s for %s", told.Spec, told.Site, strings.Join(slices.Concat(copied, gone), ", "))
	return &state.Command{Who: copiedBy(told.Site), Reason: why,
		SpecApply: &state.SpecApply{Base: in.version, Source: []byte(text), Compiled: compiled, Remove: gone, Away: copied},
		Decision:  &state.Decision{Kind: "apply", OrderedBy: "policy", Outcome: "done", Sentence: fmt.Sprintf("spec version %d: %s", in.version+1, why)}}, taken
}

// copyBlocks makes the services that another site holds what that site says. Every node does it,
// and the log takes the first. The word that is copied is read after the version that it replaces.
// Otherwise a node that hears late would undo the copy of one that has heard already.
func (b *Handlers) copyBlocks(ctx context.Context, v *site.Visit) error {
	in := b.inForce()
	if cmd, err := in.copyOf(v.Told); cmd == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	fresh, err := b.Sites.Fresh(ctx, v.Site)
	if err != nil {
		return err
	}
	in.shared = b.Cluster.Shared() // a service may have come here meanwhile
	cmd, unknown, leftOut := b.checkedCopy(ctx, &in, *fresh)
	if cmd == nil {
		return leftOut
	}
	reverted := b.reverted(ctx, v.Site, cmd.SpecApply.Away, unknown)
	o, err := b.Member.Commit(ctx, cmd)
	if err != nil || o.Version <= in.version {
		return cmp.Or(err, o.Err())
	}
	for _, e := range reverted {
		if o.Err() != nil { // another node has copied the block, and reports it
			break
		}
		if _, err := b.Member.Commit(ctx, &state.Command{Who: "policy", Event: e}); err != nil {
			b.Log.Warn(e.Text, "service", e.Object, "err", err)
		}
	}
	b.News.Wait(ctx, func() bool { return b.News.Reached(o.Index) })
	return leftOut
}

// CopySpecs follows the specs of other sites until ctx ends, and reports how each attempt went.
func (b *Handlers) CopySpecs(ctx context.Context, report func(site string, err error)) {
	for {
		changed := b.Sites.Changed()
		var again <-chan time.Time
		for _, v := range b.Sites.Visits() {
			if len(v.Connected) == 0 || !b.Cluster.Snapshot().Joined() || len(b.Sites.GuestsFrom(v.Site)) == 0 {
				continue
			}
			err := b.copyBlocks(ctx, &v)
			if report(v.Site, err); err != nil {
				changed, again = nil, time.After(copyAgain) // a refused command is news of the log too
			}
		}
		if b.completeJoins(ctx) && again == nil {
			changed, again = nil, time.After(joinEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
		}
	}
}
