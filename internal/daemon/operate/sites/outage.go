package sites

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// peerFacts is what this node knows about the other parties of a service, in addition to the survey.
type peerFacts struct {
	arbiterSilent bool // the sites have an arbiter and it does not answer, so a declaration has to name it too
	rolledBack    bool // the holding site was restored from a snapshot, and the other site will not confirm it
	unreported    bool // the last report of the other site omits the service
}

func (b *Handlers) peerFactsOf(sv *snapshot.Shared) peerFacts {
	visit := b.Sites.Visit(sv.Peer)
	f := peerFacts{rolledBack: slices.Contains(visit.RolledBack, sv.Name) || slices.Contains(visit.Distrusts, sv.Name)}
	f.unreported = len(visit.Told.Nodes) > 0 && visit.Told.Block(sv.Name) == nil
	if sv.Arbitrated {
		heard := b.Tickets.Standing(sv.Name).ArbiterHeard
		f.arbiterSilent = heard < 0 || heard > peers.SilentAfter
	}
	return f
}

// remedyFor is the command that starts a service, from the replicas of both sites; nil: it runs, it will
// start automatically, or no reachable node has usable data. v is its outlook.
func remedyFor(s survey.Views, sv *snapshot.Shared, v *api.SiteService, f peerFacts) *api.Remedy {
	silent := len(s.NodesAt(sv.Peer)) == 0
	by, ago := lastHeard(s, sv.Peer)
	switch {
	case silent && by != "" && ago < peers.SilentAfter:
		return nil
	case silent && sv.State == api.SiteAway:
		return failoverRemedy(s, sv, v, f, ifLost(sv.Holder))
	case forgotten(s, sv, f):
		manual := &api.SiteService{}
		return failoverRemedy(s, sv, manual, f, fmt.Sprintf("%s no longer knows %s, as after a restore from an older backup or snapshot. "+
			"Stop hanode on all its nodes until this command has finished, which also interrupts the services there.", sv.Holder, sv.Name))
	case v.Unheld && !(hasQuorum(s, sv.Holder) && hasQuorum(s, sv.Other)): // one of the logs may be outdated
		return nil
	case v.Unheld:
	case v.Serving == nil || v.Serving.Protection != api.Down:
		return nil
	case !v.Serving.Quorum:
		return withoutQuorum(s, sv, v, f)
	case s.ServiceOf(v.Serving.Node, sv.Name).State == api.SiteUnconfirmed:
		return unlessRewinding(s, sv, f, whileUnconfirmed(s, sv, v, f))
	case v.Serving.Unblock != nil:
		return v.Serving.Unblock
	}
	return unlessRewinding(s, sv, f, withWarnings(s, sv, wayForward(s, sv)))
}

// unlessRewinding replaces a site switchover that an unfinished rewind prevents (R9). The other members of a group get no remedy,
// because only the remedy of the rewound service ends the rewind.
func unlessRewinding(s survey.Views, sv *snapshot.Shared, f peerFacts, r *api.Remedy) *api.Remedy {
	switch holder, found := s.HolderView(sv); {
	case !found || holder.Lock.Rewinding == "" || !r.Is(api.OpSiteSwitchover.Operation):
		return r
	case holder.Lock.Rewinding != sv.Name:
		return nil
	}
	manual := &api.SiteService{}
	return withWarnings(s, sv, failoverRemedy(s, sv, manual, f, "This is necessary because an unfinished rewind prevents a site switchover."))
}

func ifLost(site string) string {
	return "If " + site + " is lost, make sure that all its nodes are powered off."
}

// forgotten reports whether the site that owns a service answers, and does not have the service.
func forgotten(s survey.Views, sv *snapshot.Shared, f peerFacts) bool {
	nodes := s.NodesAt(sv.Peer)
	return f.unreported && sv.State == api.SiteAway && len(nodes) > 0 && !slices.ContainsFunc(nodes, func(node string) bool { return s.ServiceOf(node, sv.Name).Name != "" })
}

// withWarnings adds to a remedy which nodes have to be off, and names a newer replica that it cannot use.
func withWarnings(s survey.Views, sv *snapshot.Shared, r *api.Remedy) *api.Remedy {
	if r == nil {
		return nil
	}
	if len(r.VerifyOff) > 0 {
		r.Text = fmt.Sprintf("Make sure that %s is powered off. %s", strings.Join(r.VerifyOff, " and "), r.Text)
	}
	if holder, found := s.HolderView(sv); found && r.CanLoseData && len(holder.Lock.Unlisted) > 0 {
		r.Text = fmt.Sprintf("First add %s to the nodes of %s again (hanode spec edit), because its replica was in sync. As a last resort: %s", holder.Lock.Unlisted[0], sv.Name, r.Text)
	} else if l := holder.Lock; found && r.CanLoseData && (r.Is(api.OpSiteSwitchover.Operation) || l.Rewinding != "") && l.LastActive != "" && !l.LastActiveUp {
		r.Text = fmt.Sprintf("First try to start %s, which was active and may have newer writes. As a last resort: %s", l.LastActive, r.Text)
	}
	used := s.CopyOf(r.Node, sv.Name, r.Node)
	for _, k := range s.Spares(sv) {
		if used != nil && r.CanLoseData && k.Site != r.Site && k.State != "resync" && survey.PositionOf(&k).Compare(survey.PositionOf(used)) > 0 {
			r.Text += fmt.Sprintf(" The replica on %s at %s is newer, but cannot take over now: see hanode site status.", k.Node, k.Site)
			break
		}
	}
	return r
}

// whileUnconfirmed is the remedy for a holding site that waits for the other site's confirmation.
func whileUnconfirmed(s survey.Views, sv *snapshot.Shared, v *api.SiteService, f peerFacts) *api.Remedy {
	if !hasQuorum(s, sv.Other) {
		r := declare(api.OpSiteClaim, sv, v.Serving.Node, sv.Holder, sv.Other, f)
		r.Text = fmt.Sprintf("If %s cannot be brought back, make sure that all its nodes are powered off. Then start %s at %s. If %[1]s has run the service in the meantime, those writes will be missing.", sv.Other, sv.Name, sv.Holder)
		if why := whyClaimIsNotEnough(s.ServiceOf(r.Node, sv.Name)); why != "" {
			r.Text += " However, " + why + "."
		}
		return r
	}
	heir, _ := s.Taker(sv, true)
	if !f.rolledBack || heir == nil {
		return nil
	}
	r := remedyOn(heir, true, api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: sv.Name, To: sv.Other, AcceptLoss: true}))
	r.Text = sv.Holder + " was restored to an earlier state. " + r.Text
	return r
}

// whyClaimIsNotEnough warns if the owning site has no node that could start a service. Otherwise it returns "".
func whyClaimIsNotEnough(v api.SiteService) string {
	if v.Lock == nil || v.Lock.Resting || len(v.Lock.Candidates) > 0 {
		return ""
	}
	return fmt.Sprintf("no reachable node at %s is known to be in sync for %s, so the claim alone will not start it. "+
		"Start the unreachable nodes, or follow hanode status after the claim", v.Holder, v.Name)
}

// hasQuorum says whether a node of a site has answered and has not been without quorum for long.
func hasQuorum(s survey.Views, site string) bool {
	return slices.ContainsFunc(s.NodesAt(site), func(node string) bool { return s[node].NoQuorumMs.D() < peers.SilentAfter })
}

// failoverRemedy takes a service from its holder. It is nil while an automatic takeover is expected.
func failoverRemedy(s survey.Views, sv *snapshot.Shared, v *api.SiteService, f peerFacts, first string) *api.Remedy {
	heir, _ := s.Taker(sv, true)
	if r := unbarFirst(s, sv, heir); r != nil {
		return r
	}
	if heir == nil || heir.Unplaced != "" && sv.Group == "" || v.Failover == "automatic" && v.NotAutomatic == "" {
		return nil
	}
	if there := s.ServiceOf(heir.Node, sv.Name); there.Term > sv.Term { // this node's log is outdated
		return nil
	}
	r := declare(api.OpSiteFailover, sv, heir.Node, sv.Other, sv.Holder, f)
	r.Text = fmt.Sprintf("%s Then start %s from the replica on %s. The newest writes may be lost: add --plan to see how many.", first, sv.Name, heir.Node)
	if sv.Group != "" || sv.NoVolumes {
		r.Text = fmt.Sprintf("%s Then start %s at %s. Add --plan to see the potential data loss.", first, survey.Subject(sv), sv.Other)
	}
	return r
}

// withoutQuorum chooses between the replicas of a holding site that has lost its quorum and those of the other site.
func withoutQuorum(s survey.Views, sv *snapshot.Shared, v *api.SiteService, f peerFacts) *api.Remedy {
	fed := slices.ContainsFunc(s.Spares(sv), func(k api.SiteCopy) bool { return k.State == "follows" })
	if fed || hasQuorum(s, sv.Holder) { // the nodes that answer are a minority, or the quorum was lost only now
		return nil
	}
	var local *api.SiteCopy
	for _, node := range s.NodesAt(sv.Holder) {
		k := s.CopyOf(node, sv.Name, node)
		if k != nil && k.State != "resync" && k.State != "unknown" && (local == nil || survey.PositionOf(k).Compare(survey.PositionOf(local)) > 0) {
			local = k
		}
	}
	if heir, _ := s.Taker(sv, true); heir != nil && (local == nil || survey.PositionOf(heir).Compare(survey.PositionOf(local)) >= 0) {
		return failoverRemedy(s, sv, v, f, fmt.Sprintf("If the quorum at %s cannot be restored, power off all its nodes.", sv.Holder))
	}
	if local == nil {
		return nil
	}
	if there := s.ServiceOf(local.Node, sv.Name).Serving; there != nil && there.Recover != nil {
		r := *there.Recover
		r.Text += fmt.Sprintf(" No reachable replica at %s is as recent as the one on %s.", sv.Other, local.Node)
		return &r
	}
	return nil
}

// declare is a site command that is run on node at site, and declares the site off as powered off.
func declare(op api.Op[api.SiteMoveRequest, *api.Outcome], sv *snapshot.Shared, node, site, off string, f peerFacts) *api.Remedy {
	parties := []string{off}
	if f.arbiterSilent {
		parties = append(parties, arbiterParty)
	}
	return op.Command(api.SiteMoveRequest{Service: sv.Unit(), VerifiedOff: parties}).On(node, site, "")
}
