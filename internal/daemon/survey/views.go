// Package survey draws conclusions from what the nodes of two sites report: which replica can take a service or a
// group, and what it would lose. Site status, site failover and site switchover all use it, so they agree.
//
// It is pure. A node that has not answered is never evidence that a replica is complete.
package survey

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Views holds what the nodes of this site and of the linked ones report about themselves, by node name.
// A node that did not answer in time is missing.
type Views map[string]*api.SiteStatus

// LacksQuorum reports whether nodes of a site have answered, and none of them has a quorum.
func (s Views) LacksQuorum(site string) bool {
	nodes := s.NodesAt(site)
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(node string) bool { return s[node].NoQuorumMs == 0 })
}

// NodesAt names the nodes of a site that have answered.
func (s Views) NodesAt(site string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(node string) bool { return s[node].Site != site })
}

// CopyOf is what one node, by, says of a service's copy on a node; nil: nothing.
func (s Views) CopyOf(by, service, node string) *api.SiteCopy {
	if view := s[by]; view != nil {
		for i := range view.Copies {
			if k := &view.Copies[i]; k.Service == service && k.Node == node {
				return k
			}
		}
	}
	return nil
}

// ServiceOf is what a node says of a service; it is empty if the node says nothing.
func (s Views) ServiceOf(node, name string) api.SiteService {
	if view := s[node]; view != nil {
		for _, sv := range view.Services {
			if sv.Name == name {
				return sv
			}
		}
	}
	return api.SiteService{}
}

// CopyOn is a copy of which nothing is known yet.
func CopyOn(s *snapshot.Shared, site, node string) api.SiteCopy {
	k := api.SiteCopy{Service: s.Name, From: s.Holder, Site: site, Node: node, State: "unknown", AgeMs: api.NotKnown, MaxLagMs: api.Ms(s.Remote.MaxLag)}
	k.NoVolumes = s.NoVolumes
	for _, v := range s.Spec.Volumes {
		k.Paths = append(k.Paths, v.Path)
	}
	return k
}

// Spares are the copies at the site that does not hold a service. A copy knows its age best, and
// the active knows best what it lacks.
func (s Views) Spares(sv *snapshot.Shared) (copies []api.SiteCopy) {
	active := s.ActiveOf(sv)
	for _, node := range sv.SpareNodes {
		k, own, fed := CopyOn(sv, sv.Other, node), s.CopyOf(node, sv.Name, node), s.CopyOf(active, sv.Name, node)
		k = *cmp.Or(own, fed, &k)
		if fed != nil && fed.State != "away" {
			k.LagBytes, k.LagOps, k.WriteRate, k.LineRate, k.Why = fed.LagBytes, fed.LagOps, fed.WriteRate, fed.LineRate, cmp.Or(fed.Why, k.Why)
			if k.State == "follows" {
				k.State = fed.State
			}
		}
		if k.State == "follows" && k.AgeMs < 0 { // as older versions report it
			k.State = "behind"
		}
		k.LagKnown = k.AgeMs >= 0 && (k.State == "follows" || k.State == "behind" && k.LagOps > 0)
		if s[node] == nil {
			k.Unable, k.Silent = "it is unreachable", true
		} else if own == nil {
			k.Unable = "its spec does not assign the service to it yet"
		} else if own.NoVolumes && s.ownerHasVolumes(sv) {
			k.Unable = "its site has not received the spec that adds the service's volumes"
		}
		copies = append(copies, k)
	}
	return copies
}

// ownerHasVolumes reports whether the spec at the owning site is known to have volumes.
func (s Views) ownerHasVolumes(sv *snapshot.Shared) bool {
	owner, found := s.HolderView(sv)
	return found && !owner.NoVolumes
}

// OwnerUnreachable reports whether the other site owns a service and does not answer. This site's spec may then be outdated.
func (s Views) OwnerUnreachable(sv *snapshot.Shared) bool {
	return sv.State == api.SiteAway && len(s.NodesAt(sv.Peer)) == 0
}

// ActiveOf is the node that serves, at whichever site; "": none is known.
func (s Views) ActiveOf(sv *snapshot.Shared) string {
	var current, isolated string // a node without quorum may have missed a failover
	note := func(view api.SiteService) {
		if view.Lock != nil && !view.Lock.Quorum {
			isolated = cmp.Or(isolated, view.Active)
		} else {
			current = cmp.Or(current, view.Active)
		}
	}
	note(sv.SiteService)
	for _, node := range s.NodesAt(sv.Holder) {
		note(s.ServiceOf(node, sv.Name))
	}
	return cmp.Or(current, isolated)
}

// CatchingUp reports whether the active node is resynchronizing a remote replica. A held one waits for an operator.
func (s Views) CatchingUp(sv *snapshot.Shared) bool {
	return slices.ContainsFunc(s.Spares(sv), func(k api.SiteCopy) bool {
		fed := s.CopyOf(sv.Active, sv.Name, k.Node)
		return !k.Held && fed != nil && fed.State != "away" && (fed.State == "resync" || k.State == "resync")
	})
}

// Advancing says that a remote replica is being copied, or is behind and receives data faster than the service writes.
func (s Views) Advancing(sv *snapshot.Shared) bool {
	return slices.ContainsFunc(s.Spares(sv), func(k api.SiteCopy) bool {
		return k.State == "resync" && k.Fed && !k.Held || k.State == "behind" && k.LineRate > k.WriteRate
	})
}

// Restarting says that a node of the owning site answers, and has no position of its replica yet.
func (s Views) Restarting(sv *snapshot.Shared) bool {
	return HasVolumes(sv) && slices.ContainsFunc(s.NodesAt(sv.Holder), func(node string) bool {
		k := s.CopyOf(node, sv.Name, node)
		return k != nil && k.Position.Sequence == 0
	})
}

// Unheld says that each site takes the other one for the holder.
func (s Views) Unheld(sv *snapshot.Shared) bool {
	there := s.NodesAt(sv.Peer)
	return sv.State == api.SiteAway && len(there) > 0 && !slices.ContainsFunc(there, func(node string) bool { return s.ServiceOf(node, sv.Name).State != api.SiteAway })
}

// Taker chooses the copy whose node takes a service from its holder, or says why none can.
// A node that Place has chosen comes first. With newest it is then the copy that lacks least. Otherwise it is the first one that follows.
func (s Views) Taker(sv *snapshot.Shared, newest bool) (heir *api.SiteCopy, whyNot string) {
	var whys []string
	for _, k := range s.Spares(sv) {
		switch fed := s.CopyOf(sv.Active, sv.Name, k.Node); {
		case k.Unable != "":
			whys = append(whys, k.Node+": "+k.Unable)
		case !newest && sv.Active != "" && k.State == "away":
			whys = append(whys, k.Node+": "+cmp.Or(k.Why, "its replica is not replicating"))
		case !newest && fed != nil && (fed.State == "away" || fed.State == "resync"):
			whys = append(whys, k.Node+": "+cmp.Or(fed.Why, "its replica is still catching up"))
		case heir == nil || k.Planned || newest && !heir.Planned && PositionOf(&k).Compare(PositionOf(heir)) > 0:
			heir = &k
		}
	}
	return heir, cmp.Or(strings.Join(whys, "; "), "none of its nodes is linked")
}

// PositionOf is the last operation on a replica.
func PositionOf(k *api.SiteCopy) cluster.Position {
	return cluster.Position{Epoch: cluster.Epoch(k.Position.Epoch), Gen: cluster.Generation(k.Position.Generation), Seq: k.Position.Sequence}
}
