package sites

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/operate/desk"
)

// remedy is the command that starts a service, from the replicas of both sites; nil: it runs, it will
// start automatically, or no reachable node has usable data. v is its outlook.
func (s survey) remedy(sv *desk.Shared, v *api.SiteService, arbiterSilent bool) *api.Remedy {
	silent := len(s.nodesAt(sv.Peer)) == 0
	switch {
	case silent && s.hears(sv.Peer):
		return nil
	case silent && sv.State == api.SiteAway:
		return s.failoverRemedy(sv, v, arbiterSilent, "If "+sv.Holder+" is lost, make sure that all its nodes are powered off.")
	case v.Serving == nil || v.Serving.Protection != api.Down:
		if !v.Unheld {
			return nil
		}
	case !v.Serving.Quorum:
		return s.withoutQuorum(sv, v, arbiterSilent)
	case s.serviceOf(v.Serving.Node, sv.Name).State == api.SiteUnconfirmed:
		if s.hasQuorum(sv.Other) {
			return nil
		}
		r := declare("claim", sv, v.Serving.Node, sv.Holder, sv.Other, arbiterSilent)
		r.Text = fmt.Sprintf("If %s cannot be brought back, make sure that all its nodes are powered off. Then start %s at %s. If %[1]s has served it meanwhile, those writes will be missing.", sv.Other, sv.Name, sv.Holder)
		return r
	case v.Serving.Unblock != nil:
		return v.Serving.Unblock
	}
	return nil
}

// hears says whether any node that answered has recently heard a node of a site.
func (s survey) hears(site string) bool {
	for _, view := range s {
		if slices.ContainsFunc(view.Links, func(l api.SiteLink) bool { return l.Site == site && l.HeardMs >= 0 && l.HeardMs.D() < desk.SilentAfter }) {
			return true
		}
	}
	return false
}

// hasQuorum says whether a node of a site has answered and has not been without quorum for long.
func (s survey) hasQuorum(site string) bool {
	return slices.ContainsFunc(s.nodesAt(site), func(node string) bool { return s[node].NoQuorumMs.D() < desk.SilentAfter })
}

// failoverRemedy takes a service from its holder. It is nil while an automatic takeover is expected.
func (s survey) failoverRemedy(sv *desk.Shared, v *api.SiteService, arbiterSilent bool, first string) *api.Remedy {
	heir, _ := s.taker(sv, true)
	if heir == nil || v.Failover == "automatic" && v.NotAutomatic == "" {
		return nil
	}
	r := declare("failover", sv, heir.Node, sv.Other, sv.Holder, arbiterSilent)
	r.Text = fmt.Sprintf("%s Then start %s from the replica on %s. The newest writes may be lost: add --plan to see how many.", first, sv.Name, heir.Node)
	return r
}

// withoutQuorum chooses between the replicas of a holding site that has lost its quorum and those of the other site.
func (s survey) withoutQuorum(sv *desk.Shared, v *api.SiteService, arbiterSilent bool) *api.Remedy {
	fed := slices.ContainsFunc(s.spares(sv), func(k api.SiteCopy) bool { return k.State == "follows" })
	if fed || s.hasQuorum(sv.Holder) { // the nodes that answer are a minority, or the quorum was lost only now
		return nil
	}
	var local *api.SiteCopy
	for _, node := range s.nodesAt(sv.Holder) {
		k := s.copyOf(node, sv.Name, node)
		if k != nil && k.State != "resync" && k.State != "unknown" && (local == nil || positionOf(k).Compare(positionOf(local)) > 0) {
			local = k
		}
	}
	if heir, _ := s.taker(sv, true); heir != nil && (local == nil || positionOf(heir).Compare(positionOf(local)) >= 0) {
		return s.failoverRemedy(sv, v, arbiterSilent, fmt.Sprintf("If the quorum at %s cannot be restored, power off all its nodes.", sv.Holder))
	}
	if local == nil {
		return nil
	}
	if there := s.serviceOf(local.Node, sv.Name).Serving; there != nil && there.Recover != nil {
		r := *there.Recover
		r.Text += fmt.Sprintf(" No reachable replica at %s is as new as that on %s.", sv.Other, local.Node)
		return &r
	}
	return nil
}

// declare is a site command that is run on node at site, and declares the site off as powered off.
func declare(verb string, sv *desk.Shared, node, site, off string, arbiterSilent bool) *api.Remedy {
	parties := []string{off}
	if arbiterSilent {
		parties = append(parties, arbiterParty)
	}
	return &api.Remedy{Command: []string{"hanode", "site", verb, sv.Name, "--i-have-verified-off=" + strings.Join(parties, ",")},
		Node: node, Site: site, CanLoseData: true, VerifyOff: parties}
}

// arbiterSilent says that the sites have an arbiter and that it does not answer, so a declaration has to name it too.
func (b *Orders) arbiterSilent(sv *desk.Shared) bool {
	if !sv.Arbitrated {
		return false
	}
	heard := b.Cfg.Tickets.Standing(sv.Name).ArbiterHeard
	return heard < 0 || heard > desk.SilentAfter
}
