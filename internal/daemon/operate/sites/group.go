package sites

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// unit is what moves between sites together, in start order: the members of a group, or one service.
type unit []*snapshot.Shared

// unitOf returns the unit of a service among all shared ones.
func unitOf(all []snapshot.Shared, s *snapshot.Shared) (u unit) {
	for _, name := range s.GroupMembers {
		if m := snapshot.SharedNamed(all, name); m != nil {
			u = append(u, m)
		}
	}
	if len(u) == 0 {
		return unit{s}
	}
	return u
}

func (u unit) where(keep func(*snapshot.Shared) bool) unit {
	return slices.DeleteFunc(slices.Clone(u), func(s *snapshot.Shared) bool { return !keep(s) })
}

func (u unit) in(state string) unit {
	return u.where(func(s *snapshot.Shared) bool { return s.State == state })
}

// divided says whether each site holds some of the tickets. No member can start then.
func (u unit) divided() bool {
	away := len(u.in(api.SiteAway))
	return away > 0 && away < len(u)
}

// subject is what a command that names s concerns.
func subject(s *snapshot.Shared) string {
	if s.Group == "" {
		return s.Name
	}
	return fmt.Sprintf("group %s (%s)", s.Group, strings.Join(s.GroupMembers, ", "))
}

// takers chooses a node for each member, as taker does for one service. Members that requires joins get
// the same node, and those that must be apart get different ones if possible.
func (s survey) takers(u unit, newest func(*snapshot.Shared) bool) (heirs []*api.SiteCopy, whyNot string) {
	among := func(sv *snapshot.Shared, nodes ...string) *api.SiteCopy {
		only := *sv
		only.SpareNodes = slices.DeleteFunc(slices.Clone(sv.SpareNodes), func(n string) bool { return !slices.Contains(nodes, n) })
		k, _ := s.taker(&only, newest(sv))
		return k
	}
	for _, sv := range u {
		if k, why := s.taker(sv, newest(sv)); k == nil && len(u) > 1 {
			return nil, fmt.Sprintf("%s cannot start there (%s)", sv.Name, why)
		} else if k == nil {
			return nil, why
		}
	}
	chosen := map[*snapshot.Shared]string{}
	for _, sv := range append(u.where(hasVolumes), u...) { // the replicas decide, and services without one follow
		if chosen[sv] != "" {
			continue
		}
		set := u.colocatedWith(sv)
		nodes := slices.DeleteFunc(slices.Clone(sv.SpareNodes), func(n string) bool {
			return slices.ContainsFunc(set, func(o *snapshot.Shared) bool { return among(o, n) == nil })
		})
		free := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool {
			return slices.ContainsFunc(u, func(o *snapshot.Shared) bool { return chosen[o] == n && set.apartFrom(o) })
		})
		k := cmp.Or(among(sv, free...), among(sv, nodes...))
		if k == nil {
			return nil, fmt.Sprintf("no single node can take both %s and the services that must run with it", sv.Name)
		}
		for _, o := range set {
			chosen[o] = k.Node
		}
	}
	for _, sv := range u {
		heirs = append(heirs, among(sv, chosen[sv]))
	}
	return heirs, ""
}

func hasVolumes(s *snapshot.Shared) bool { return len(s.Spec.Volumes) > 0 }

func always(*snapshot.Shared) bool { return true }

// colocatedWith returns a member and all that requires keeps on the same node.
func (u unit) colocatedWith(s *snapshot.Shared) unit {
	set := unit{s}
	for i := 0; i < len(set); i++ {
		for _, o := range u {
			if !slices.Contains(set, o) && (slices.Contains(o.Spec.Requires, set[i].Name) || slices.Contains(set[i].Spec.Requires, o.Name)) {
				set = append(set, o)
			}
		}
	}
	return set
}

func (u unit) apartFrom(o *snapshot.Shared) bool {
	return slices.ContainsFunc(u, func(s *snapshot.Shared) bool {
		return slices.Contains(s.Spec.Apart, o.Name) || slices.Contains(o.Spec.Apart, s.Name)
	})
}

// loss is the statement of loss for a unit, from what the volumes of each member may lose. It includes memory regions.
func (u unit) loss(volumes []api.Risk) api.Risk {
	if u[0].Group == "" {
		return withRegions(volumes[0], u[0].Spec)
	}
	sum, withData := noLoss, 0
	var texts []string
	for i, s := range u {
		if r := withRegions(volumes[i], s.Spec); !r.None() {
			sum, texts = worseRisk(sum, r), append(texts, "for "+s.Name+", "+r.Text)
			withData += min(1, len(s.Spec.Volumes))
		}
	}
	if len(texts) > 0 {
		sum.Text = strings.Join(texts, "; ")
	}
	if withData > 1 {
		sum.Text += ". Each service replicates separately, so their data may be from different moments"
	}
	return sum
}

// startSteps are the steps of a plan that start the members at a site.
func (u unit) startSteps(heirs []*api.SiteCopy, how string) (steps []api.Step) {
	for i, s := range u {
		text := "start " + s.Name
		if hasVolumes(s) {
			text += " " + how
		}
		steps = append(steps, api.Step{Text: text, Who: []string{heirs[i].Node}})
	}
	return steps
}

// allArrived waits until the members that this site has taken run, and joins their outcomes.
func (b *Handlers) allArrived(ctx context.Context, s *snapshot.Shared, decisions []*state.Decision, zero time.Time, p api.Progress) (*api.Outcome, error) {
	var out *api.Outcome
	var ids []string
	for _, d := range decisions {
		var err error
		if out, err = b.arrived(ctx, d, zero, p); err != nil {
			return nil, err
		}
		ids = append(ids, out.Decision)
	}
	if s.Group != "" {
		out.Service, out.Decisions, out.Decision, out.Epoch = s.Name, ids, b.Reporter.LastSiteMove(s.Name), 0
		out.Text = fmt.Sprintf("%s is active at %s, ready after %v", subject(s), out.To, out.ReadyMs.D().Round(time.Millisecond))
		out.Next = []string{"hanode site status", "hanode explain " + s.Name}
	}
	return out, nil
}

// widen turns the remedy for one member into that for its group, if it is a site command. Such a remedy promises no loss
// only if no other member has data.
func (u unit) widen(sv *snapshot.Shared, r *api.Remedy) *api.Remedy {
	if r == nil || len(r.Command) < 2 || r.Command[1] != "site" {
		return r
	}
	wide := *r
	if !r.CanLoseData && slices.ContainsFunc(u, func(o *snapshot.Shared) bool { return o != sv && o.Spec.HasData() }) {
		wide.CanLoseData, wide.Text = true, fmt.Sprintf("Start %s at %s. Add --plan to see the potential data loss.", sv.Name, r.Site)
	}
	wide.Text += fmt.Sprintf(" The command applies to all of group %s.", sv.Group)
	return &wide
}

// outlooks lists the outlooks of a site's loss from best to worst.
var outlooks = []api.Outlook{api.OutlookFailover, api.OutlookManual, api.OutlookUnknown, api.OutlookDown}

// joinGroups gives every member the outlook of its group, which is that of its weakest member. views are in the order of shared.
func (s survey) joinGroups(shared []snapshot.Shared, views []api.SiteService) {
	own := slices.Clone(views)
	for i := range shared {
		sv, v := &shared[i], &views[i]
		if sv.Group == "" {
			continue
		}
		for _, o := range own {
			if o.Group == sv.Group && slices.Index(outlooks, o.Outlook) > slices.Index(outlooks, v.Outlook) {
				v.Outlook, v.IfLost = o.Outlook, fmt.Sprintf("%s (as for %s, which is in the same group)", o.IfLost, o.Name)
				v.NotAutomatic = cmp.Or(v.NotAutomatic, o.NotAutomatic)
			}
		}
		u := unitOf(shared, sv)
		v.Remedy = u.widen(sv, v.Remedy)
		if !u.divided() {
			if heirs, whyNot := s.takers(u, always); heirs == nil && len(s.nodesAt(sv.Other)) > 0 {
				v.Outlook, v.IfLost = api.OutlookDown, fmt.Sprintf("DOWN, because %s cannot take over group %s: %s", sv.Other, sv.Group, whyNot)
				if v.Remedy != nil && v.Remedy.Site == sv.Other {
					v.Remedy = nil
				}
			}
			continue
		}
		v.Notes = append(v.Notes, fmt.Sprintf("each site owns some services of group %s, so none of them can start; this is normal for a moment during a move", sv.Group))
		if len(s.nodesAt(sv.Peer)) > 0 {
			v.Remedy = &api.Remedy{Command: []string{"hanode", "site", "switchover", sv.Group, "--to", u[0].Holder},
				Text: fmt.Sprintf("Move the rest of group %s to %s, which owns %s.", sv.Group, u[0].Holder, u[0].Name)}
		}
	}
}
