package survey

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Unit is what moves between sites together, in start order: the members of a group, or one service.
type Unit []*snapshot.Shared

// UnitOf returns the unit of a service among all shared ones.
func UnitOf(all []snapshot.Shared, s *snapshot.Shared) (u Unit) {
	for _, name := range s.GroupMembers {
		if m := snapshot.SharedNamed(all, name); m != nil {
			u = append(u, m)
		}
	}
	if len(u) == 0 {
		return Unit{s}
	}
	return u
}

// Where returns the members for which keep is true.
func (u Unit) Where(keep func(*snapshot.Shared) bool) Unit {
	return slices.DeleteFunc(slices.Clone(u), func(s *snapshot.Shared) bool { return !keep(s) })
}

// In returns the members that are in a state, such as api.SiteAway.
func (u Unit) In(state string) Unit {
	return u.Where(func(s *snapshot.Shared) bool { return s.State == state })
}

// Divided says whether each site holds some of the tickets. No member can start then.
func (u Unit) Divided() bool {
	away := len(u.In(api.SiteAway))
	return away > 0 && away < len(u)
}

// Subject is what a command that names s concerns.
func Subject(s *snapshot.Shared) string {
	if s.Group == "" {
		return s.Name
	}
	return fmt.Sprintf("group %s (%s)", s.Group, strings.Join(s.GroupMembers, ", "))
}

// Takers chooses a node for each member, as Taker does for one service. Members that requires joins get
// the same node, and those that must be apart get different ones if possible.
func (s Views) Takers(u Unit, newest func(*snapshot.Shared) bool) (heirs []*api.SiteCopy, whyNot string) {
	among := func(sv *snapshot.Shared, nodes ...string) *api.SiteCopy {
		only := *sv
		only.SpareNodes = slices.DeleteFunc(slices.Clone(sv.SpareNodes), func(n string) bool { return !slices.Contains(nodes, n) })
		k, _ := s.Taker(&only, newest(sv))
		return k
	}
	for _, sv := range u {
		if k, why := s.Taker(sv, newest(sv)); k == nil && len(u) > 1 {
			return nil, fmt.Sprintf("%s cannot start there (%s)", sv.Name, why)
		} else if k == nil {
			return nil, why
		}
	}
	chosen := map[*snapshot.Shared]string{}
	for _, sv := range append(u.Where(HasVolumes), u...) { // the replicas decide, and services without one follow
		if chosen[sv] != "" {
			continue
		}
		set := u.colocatedWith(sv)
		nodes := slices.DeleteFunc(slices.Clone(sv.SpareNodes), func(n string) bool {
			return slices.ContainsFunc(set, func(o *snapshot.Shared) bool { return among(o, n) == nil })
		})
		free := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool {
			return slices.ContainsFunc(u, func(o *snapshot.Shared) bool { return chosen[o] == n && set.ApartFrom(o) })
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

// HasVolumes reports whether a service has replicas at its other site.
func HasVolumes(s *snapshot.Shared) bool { return len(s.Spec.Volumes) > 0 }

// colocatedWith returns a member and all that requires keeps on the same node.
func (u Unit) colocatedWith(s *snapshot.Shared) Unit {
	set := Unit{s}
	for i := 0; i < len(set); i++ {
		for _, o := range u {
			if !slices.Contains(set, o) && (slices.Contains(o.Spec.Requires, set[i].Name) || slices.Contains(set[i].Spec.Requires, o.Name)) {
				set = append(set, o)
			}
		}
	}
	return set
}

// ApartFrom reports whether o must not share a node with one of the members.
func (u Unit) ApartFrom(o *snapshot.Shared) bool {
	return slices.ContainsFunc(u, func(s *snapshot.Shared) bool {
		return slices.Contains(s.Spec.Apart, o.Name) || slices.Contains(o.Spec.Apart, s.Name)
	})
}

// Loss is the statement of loss for a unit, from what the volumes of each member may lose. It includes memory regions.
func (u Unit) Loss(volumes []api.Risk) api.Risk {
	if u[0].Group == "" {
		return WithRegions(volumes[0], u[0].Spec)
	}
	sum, withData := api.NoReplicaAffected, 0 // the sum of no members
	var texts []string
	for i, s := range u {
		if r := WithRegions(volumes[i], s.Spec); !r.None() {
			sum, texts = WorseRisk(sum, r), append(texts, "for "+s.Name+", "+r.Text)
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
