package sites

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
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
	mayMove := remote != nil && (!l.Sticky || l.LastActiveUp || l.LastActive == "")
	switch {
	case mayForce && (!mayMove || !lossless && survey.PositionOf(local).Compare(survey.PositionOf(remote)) > 0):
		r := remedyOn(local, true, "force", sv.Name, "--to", local.Node, "--accept-loss")
		if l.LastActive != "" && l.LastActive != local.Node {
			r.Command, r.VerifyOff = append(r.Command, "--i-have-verified-off="+l.LastActive), []string{l.LastActive}
		}
		return r
	case mayMove && lossless:
		return remedyOn(remote, len(sv.Spec.Memories) > 0, "site", "switchover", sv.Name, "--to", sv.Other)
	case mayMove:
		r := remedyOn(remote, true, "site", "switchover", sv.Name, "--to", sv.Other, "--accept-loss")
		knowsFlag := func(node string) bool { return s.ServiceOf(node, sv.Name).Lock != nil }
		if i := slices.IndexFunc(s.NodesAt(sv.Holder), knowsFlag); i >= 0 && !knowsFlag(remote.Node) { // it runs an older version
			r.Node, r.Site = s.NodesAt(sv.Holder)[i], sv.Holder
		}
		return r
	}
	return nil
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
	return remedyOn(k, !s.Complete(sv, k) || len(sv.Spec.Memories) > 0, "site", "failover", sv.Name)
}

func remedyOn(k *api.SiteCopy, canLose bool, args ...string) *api.Remedy {
	r := &api.Remedy{Command: append([]string{"hanode"}, args...), Node: k.Node, Site: k.Site, CanLoseData: canLose,
		Text: fmt.Sprintf("Start %s at %s from the replica on %s. It has every acknowledged write.", k.Service, k.Site, k.Node)}
	if canLose {
		r.Text = fmt.Sprintf("Start %s at %s from the replica on %s. Data may be lost: add --plan to see how much.", k.Service, k.Site, k.Node)
	}
	return r
}
