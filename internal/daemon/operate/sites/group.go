package sites

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

func always(*snapshot.Shared) bool { return true }

// startSteps are the steps of a plan that start the members at a site.
func startSteps(u survey.Unit, heirs []*api.SiteCopy, how string) (steps []api.Step) {
	for i, s := range u {
		text := "start " + s.Name
		if survey.HasVolumes(s) {
			text += " " + how
		}
		steps = append(steps, api.Step{Text: text, Who: []string{heirs[i].Node}})
	}
	return steps
}

func changesSite(r *api.Remedy) bool {
	return r.Is(api.OpSiteSwitchover.Operation, api.OpSiteFailover.Operation, api.OpSiteClaim.Operation)
}

// widen turns the remedy for one member into that for its group, if it is a site command. Such a remedy promises no loss
// only if no other member has data.
func widen(u survey.Unit, sv *snapshot.Shared, r *api.Remedy) *api.Remedy {
	if !changesSite(r) {
		return r
	}
	wide := *r
	if !r.CanLoseData && slices.ContainsFunc(u, func(o *snapshot.Shared) bool { return o != sv && o.Spec.HasData() }) {
		wide.CanLoseData, wide.Text = true, fmt.Sprintf("Start %s at %s. Add --plan to see the potential data loss.", sv.Name, r.Site)
	}
	wide.Text += fmt.Sprintf(" The command applies to all of group %s.", sv.Group)
	return &wide
}

// movesWithLoss reports whether a service is down, and the other site may be missing some of its writes.
func movesWithLoss(s survey.Views, sv *snapshot.Shared) bool {
	best := s.Best(sv, s.UsableSpares(sv))
	return survey.HasVolumes(sv) && s.ActiveOf(sv) == "" && best != nil && !s.Complete(sv, best)
}

// reunite returns the remedy for a member of a group of which each site owns a part, or nil.
// If only one site knows all members, the group must move there, because the other site refuses a spec that divides a group.
func reunite(s survey.Views, shared []snapshot.Shared, sv *snapshot.Shared) *api.Remedy {
	there := s.NodesAt(sv.Peer)
	if len(there) == 0 {
		return nil
	}
	theirs := *sv
	theirs.SiteService = s.ServiceOf(there[0], sv.Name)
	u, other := survey.UnitOf(shared, sv), survey.UnitOf(shared, &theirs)
	group, to := sv.Group, u[0].Holder
	switch {
	case len(other) > len(u):
		u, group, to = other, theirs.Group, sv.Peer
	case len(other) < len(u) && u.Divided():
		to = u.In(api.SiteAway)[0].Other
	}
	nodes := s.NodesAt(to)
	if !u.Divided() || len(nodes) == 0 {
		return nil
	}
	r := api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: group, To: to}).On(nodes[0], to, fmt.Sprintf("Move the rest of group %s to %s, which owns a part of it.", group, to))
	r.CanLoseData = slices.ContainsFunc(u, func(m *snapshot.Shared) bool { return m.Holder != to && m.LosesMemory })
	return r
}

// outlooks lists the outlooks of a site's loss from best to worst.
var outlooks = []api.Outlook{api.OutlookFailover, api.OutlookManual, api.OutlookUnknown, api.OutlookDown}

// isJoining reports whether the site that would take a service over has yet to add it to its group (A6).
func isJoining(s survey.Views, sv *snapshot.Shared) bool {
	if sv.State == api.SiteAway || sv.Group == "" {
		return sv.State == api.SiteAway && sv.Spec.Joins != ""
	}
	nodes := s.NodesAt(sv.Other)
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(node string) bool {
		there := s.ServiceOf(node, sv.Name)
		return there.Name == "" || there.Group != ""
	})
}

// joinGroups gives every member the outlook of its group, which is that of its weakest member. views are in the order of shared.
func joinGroups(s survey.Views, shared []snapshot.Shared, views []api.SiteService) {
	own := slices.Clone(views)
	joining := map[string]bool{}
	for i := range shared {
		joining[shared[i].Name] = isJoining(s, &shared[i])
	}
	for i := range shared {
		sv, v := &shared[i], &views[i]
		if joining[sv.Name] {
			v.Notes = append(v.Notes, fmt.Sprintf("%s is new in group %s, which fails over without it until %s can take it over", sv.Name, cmp.Or(sv.Group, sv.Spec.Joins), sv.Other))
		}
		if sv.Group == "" {
			continue
		}
		for _, o := range own {
			if o.Group == sv.Group && !joining[o.Name] && slices.Index(outlooks, o.Outlook) > slices.Index(outlooks, v.Outlook) {
				v.Outlook, v.IfLost = o.Outlook, fmt.Sprintf("%s (as for %s, which is in the same group)", o.IfLost, o.Name)
				v.NotAutomatic = cmp.Or(v.NotAutomatic, o.NotAutomatic)
			}
		}
		u := survey.UnitOf(shared, sv)
		v.Remedy = widen(u, sv, v.Remedy)
		if r := v.Remedy; r.Is(api.OpSiteSwitchover.Operation) && slices.ContainsFunc(u, func(m *snapshot.Shared) bool { return movesWithLoss(s, m) }) {
			v.Remedy = api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: sv.Name, To: sv.Other, AcceptLoss: true}).On(r.Node, r.Site, r.Text)
		}
		if !u.Divided() {
			moving := u.Where(func(m *snapshot.Shared) bool { return !joining[m.Name] })
			if heirs, whyNot := s.Takers(moving, always); heirs == nil && !joining[sv.Name] && len(s.NodesAt(sv.Other)) > 0 {
				v.Outlook, v.IfLost = api.OutlookDown, fmt.Sprintf("DOWN, because %s cannot take over group %s: %s", sv.Other, sv.Group, whyNot)
				if sv.State == api.SiteAway && sv.Isolated {
					v.Outlook, v.IfLost = api.OutlookUnknown, unknownIfIsolated+sv.Other
				}
				if changesSite(v.Remedy) && v.Remedy.Site == sv.Other {
					v.Remedy = nil
				}
			}
			continue
		}
		v.Notes = append(v.Notes, fmt.Sprintf("each site owns some services of group %s, so none of them can start; this is normal for a moment during a move", sv.Group))
	}
	for i := range shared {
		views[i].Remedy = cmp.Or(reunite(s, shared, &shared[i]), views[i].Remedy)
	}
}
