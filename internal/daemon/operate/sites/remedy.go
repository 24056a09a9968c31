package sites

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/replication/loss"
)

// wayForward names the command that starts a service while both of its sites answer. It returns nil
// if the service runs, will start without an operator, was stopped or held, or has no usable replica.
// It also returns nil if a site is silent or the holder has no quorum: that takes a declaration.
func wayForward(s survey.Views, sv *snapshot.Shared) *api.Remedy {
	if len(s.NodesAt(sv.Peer)) == 0 {
		return nil
	}
	if s.Unheld(sv) {
		return takeUnheld(s, sv)
	}
	holder, found := s.HolderView(sv)
	if !found || holder.State != api.SiteHere || holder.Lock.Resting || s.WillServe(sv.Name, holder.Lock) {
		return nil
	}
	l := holder.Lock
	remote, local := s.Best(sv, s.UsableSpares(sv)), survey.Newest(s.UsableAt(sv.Holder, sv.Name))
	lossless := remote != nil && s.Complete(sv, remote)
	mayForce := local != nil && (!l.LastActiveUp || l.LastActive == local.Node)
	mayMove := remote != nil && s.Fits(sv, remote) && (!l.Sticky || l.LastActiveUp || l.LastActive == "")
	move := api.SiteMoveRequest{Service: sv.Name, To: sv.Other, AcceptLoss: !lossless}
	if mayForce && (!mayMove || !lossless && preferable(local, remote) || l.Rewinding == sv.Name && !preferable(remote, local)) {
		return cmp.Or(unbarFirst(s, sv, local), remedyOn(local, true, admit.ForceCommand(sv.Name, local.Node, l.LastActive)))
	}
	switch first := unbarFirst(s, sv, remote); {
	case mayMove && lossless:
		return remedyOn(remote, len(sv.Spec.Memories) > 0, api.OpSiteSwitchover.Command(move))
	case first != nil:
		return first
	case mayMove:
		r := remedyOn(remote, true, api.OpSiteSwitchover.Command(move))
		knowsFlag := func(node string) bool { return s.ServiceOf(node, sv.Name).Lock != nil }
		if i := slices.IndexFunc(s.NodesAt(sv.Holder), knowsFlag); i >= 0 && !knowsFlag(remote.Node) { // it runs an older version
			r.Node, r.Site = s.NodesAt(sv.Holder)[i], sv.Holder
		}
		return r
	}
	return nil
}

// preferable reports whether k is a better start than other. An intact replica comes before one that was changed outside hanode.
func preferable(k, other *api.SiteCopy) bool {
	if k.Distrusted != other.Distrusted {
		return other.Distrusted
	}
	return survey.PositionOf(k).Compare(survey.PositionOf(other)) > 0
}

// unbarFirst returns the command that makes a better remote replica than best available. best may be nil.
func unbarFirst(s survey.Views, sv *snapshot.Shared, best *api.SiteCopy) (first *api.Remedy) {
	for _, k := range s.Spares(sv) {
		l := s.ServiceOf(k.Node, sv.Name).Lock
		if l == nil || l.Unbar == nil || k.State == "resync" || k.State == "unknown" || best != nil && !preferable(&k, best) {
			continue
		}
		r := *l.Unbar
		r.Site, r.Text = k.Site, fmt.Sprintf("%s is the best node to take over %s if %s cannot run it, but %s. After this command, hanode status shows the next step.", k.Node, sv.Name, sv.Holder, r.Text)
		best, first = &k, &r
	}
	return first
}

// takeUnheld chooses the site that takes a service after a release that its heir has not taken.
// Among equal replicas it completes the move.
func takeUnheld(s survey.Views, sv *snapshot.Shared) *api.Remedy {
	target, source := sv.Other, sv.Peer
	if sv.Lock != nil && sv.Lock.Released {
		target, source = source, target
	}
	k := s.Best(sv, append(s.UsableAt(target, sv.Name), s.UsableAt(source, sv.Name)...))
	if k == nil {
		return nil
	}
	return remedyOn(k, !s.Complete(sv, k) || len(sv.Spec.Memories) > 0, api.OpSiteFailover.Command(api.SiteMoveRequest{Service: sv.Name}))
}

func remedyOn(k *api.SiteCopy, canLose bool, c api.Command) *api.Remedy {
	r := c.On(k.Node, k.Site, fmt.Sprintf("Start %s at %s from the replica on %s. It has every acknowledged write.", k.Service, k.Site, k.Node))
	r.CanLoseData = canLose
	if canLose {
		r.Text = fmt.Sprintf("Start %s at %s from the replica on %s. Data may be lost: add --plan to see how much.", k.Service, k.Site, k.Node)
	}
	if k.Distrusted {
		r.Text += " That replica was changed outside hanode, so inspect its files first."
	}
	return r
}

// addRemedy gives the outlook of a service its remedy, or a note that says why that command would be refused.
func (b *Handlers) addRemedy(s survey.Views, shared []snapshot.Shared, sv *snapshot.Shared, v *api.SiteService) {
	r := remedyFor(s, sv, v, b.peerFactsOf(sv))
	if away := survey.UnitOf(shared, sv).In(api.SiteAway); r.Is(api.OpSiteClaim.Operation) && r.Site != sv.Peer && len(away) > 0 {
		sv = away[0] // a claim of a divided group is refused, and a failover covers all of it (A2)
		r = failoverRemedy(s, sv, new(api.SiteService), b.peerFactsOf(sv), ifLost(sv.Peer))
	}
	if r == nil {
		return
	}
	if err := b.whyRefused(s, shared, sv, r); err != nil {
		v.Refused = "it cannot be started on " + r.Node + " yet, because " + api.AsError(err).Why
		v.Notes = append(v.Notes, v.Refused)
		return
	}
	if slices.Contains(r.VerifyOff, arbiterParty) {
		r.Text += " The arbiter must be powered off too."
	}
	if v.Remedy = r; slices.Contains(r.VerifyOff, sv.Peer) && sv.Remote.Site != "" && len(b.Sites.GuestsFrom(sv.Peer)) == 0 {
		r.Text = fmt.Sprintf("The sites are not linked. If %s is running and has its data, link them again: %s. %s", sv.Peer, api.HowToRelink(b.Sites.Own(), sv.Peer), r.Text)
	}
}

// whySwitchoverRefused compares the specs of both sites. At the owning site, it also chooses the replicas as the move would.
func (b *Handlers) whySwitchoverRefused(s survey.Views, u survey.Unit, sv *snapshot.Shared, r *api.Remedy) error {
	told := b.Sites.Visit(sv.Peer).Told
	for _, m := range u {
		if k := told.Block(m.Name); k != nil && !b.peerFactsOf(m).rolledBack && !strings.Contains(b.specText(), k.Text) {
			return api.Refusal("site switchover refused", m.Other+" has not accepted the latest spec of "+m.Name, "hanode alarm list")
		}
	}
	if sv.State == api.SiteAway {
		return nil
	}
	c, _ := r.Operation()
	return b.mover.WouldRefuse(c.Request.(api.SiteMoveRequest), sv, u, s)
}

// whyRefused runs the checks of the handler for a forced failover, or for a site move that this site would carry out.
func (b *Handlers) whyRefused(s survey.Views, shared []snapshot.Shared, sv *snapshot.Shared, r *api.Remedy) error {
	switch away := sv.State == api.SiteAway; {
	case !away && r.Is(api.OpForce.Operation):
		return admit.ForceRemedy(b.Cluster.Detail(sv.Name), loss.Inventory{}, r) // the survey has examined the replica
	case r.Is(api.OpForce.Operation):
		if there := s.ServiceOf(r.Node, sv.Name).Serving; there != nil && there.NoForce != "" {
			return api.Refusal("forced failover refused", there.NoForce, "hanode status")
		}
	case r.Is(api.OpSiteSwitchover.Operation):
		return b.whySwitchoverRefused(s, survey.UnitOf(shared, sv), sv, r)
	case away && r.Is(api.OpSiteFailover.Operation) && r.Site != sv.Peer:
		left := maps.Clone(s)
		maps.DeleteFunc(left, func(_ string, view *api.SiteStatus) bool { return slices.Contains(r.VerifyOff, view.Site) })
		d := &declaration{Handlers: b, r: new(api.SiteMoveRequest), all: left, began: time.Now()}
		unit := survey.UnitOf(shared, sv).In(api.SiteAway)
		heirs, _, err := d.chooseHeirs(unit)
		if err == nil && !left.AnyStarts(unit, heirs) { // it would be accepted, but would give up writes for nothing
			return api.Refusal("site failover would start no service", left.WhyNotOn(unit, heirs), survey.PlacementRemedy(sv.Other))
		}
		return err
	}
	return nil
}
