package survey

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// destination is a site to which services could move.
type destination struct {
	views Views
	hosts []plan.Host
	away  []*cluster.ServiceSpec
}

// destinationAt has no services if nothing restricts their placement, or if a node runs a version that does not report that.
func (s Views) destinationAt(site string) destination {
	d := destination{views: s}
	for _, node := range s.NodesAt(site) {
		h := s[node].Host
		if h == nil {
			return destination{}
		}
		d.hosts = append(d.hosts, plan.Host{Name: node, Capacity: h.Capacity, Running: specsOf(h.Running)})
		if len(h.Away) > len(d.away) {
			d.away = specsOf(h.Away)
			for _, o := range d.away { // the mode of the ticket, which is also manual while the owner has stopped the service
				o.SiteFailover = s.ServiceOf(node, o.Name).Failover
			}
		}
	}
	return d
}

func specsOf(all []api.SitePlacement) (specs []*cluster.ServiceSpec) {
	for _, p := range all {
		specs = append(specs, &cluster.ServiceSpec{Name: p.Name, Run: p.Run, Group: p.Group, Nodes: p.Nodes,
			Load: p.Load, Priority: p.Priority, Requires: p.Requires, Apart: p.Apart})
	}
	return specs
}

// arrive places each service on one of the nodes that nodesOf returns for it, and counts those that do not fit. An automatic
// service counts for more than all manual ones.
func (d destination) arrive(nodesOf func(*cluster.ServiceSpec) []string) (placed map[string]plan.Arrival, unplaced int) {
	var moving []*cluster.ServiceSpec
	for _, s := range d.away {
		own := *s
		own.Nodes = nodesOf(s)
		moving = append(moving, &own)
	}
	placed = plan.Arrive(d.hosts, moving)
	for _, s := range moving {
		switch {
		case placed[s.Name].WhyNot == "":
		case s.SiteFailover == "automatic":
			unplaced += len(moving)
		default:
			unplaced++
		}
	}
	return placed, unplaced
}

// only returns the destination with just the selected services.
func (d destination) only(selected func(*cluster.ServiceSpec) bool) destination {
	d.away = slices.DeleteFunc(slices.Clone(d.away), func(s *cluster.ServiceSpec) bool { return !selected(s) })
	return d
}

func (d destination) usable(s *cluster.ServiceSpec) []string {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(node string) bool {
		k := d.views.CopyOf(node, s.Name, node)
		return k == nil || k.Unable != ""
	})
}

func (d destination) newest(s *cluster.ServiceSpec) []string {
	return d.views.newestFirst(cmp.Or(d.withVolumes(s), s.Name), d.usable(s))
}

// place puts the selected services on their newest usable replicas, unless more of them fit in the sequence of their node lists.
func (d destination) place(selected func(*cluster.ServiceSpec) bool) map[string]plan.Arrival {
	d = d.only(selected)
	newest, unplaced := d.arrive(d.newest)
	if unplaced > 0 {
		if listed, fewer := d.arrive(d.usable); fewer < unplaced {
			d.only(func(s *cluster.ServiceSpec) bool { return listed[s.Name].Node != "" }).preferNewest(listed)
			return listed
		}
	}
	return newest
}

// preferNewest moves placed services to newer replicas where that displaces no other service.
func (d destination) preferNewest(placed map[string]plan.Arrival) {
	var settled []*cluster.ServiceSpec
	for _, s := range d.away {
		settled = append(settled, plan.Settled(s))
	}
	tried := map[string]bool{}
	for _, s := range d.away {
		if tried[s.Name] || placed[s.Name].Node == d.newest(s)[0] {
			continue
		}
		tied := map[string]bool{}
		d.addTied(s, tied)
		maps.Copy(tried, tied)
		trial := d.only(func(o *cluster.ServiceSpec) bool { return tied[o.Name] })
		trial.hosts = slices.Clone(d.hosts)
		for i, h := range d.hosts {
			staying := slices.DeleteFunc(slices.Clone(settled), func(o *cluster.ServiceSpec) bool { return tied[o.Name] || placed[o.Name].Node != h.Name })
			trial.hosts[i].Running = append(staying, h.Running...)
		}
		if moved, unplaced := trial.arrive(trial.newest); unplaced == 0 {
			maps.Copy(placed, moved)
		}
	}
}

// addTied adds a service to a set, with all that must share its node.
func (d destination) addTied(s *cluster.ServiceSpec, set map[string]bool) {
	set[s.Name] = true
	for _, o := range d.away {
		if !set[o.Name] && (slices.Contains(o.Requires, s.Name) || slices.Contains(s.Requires, o.Name)) {
			d.addTied(o, set)
		}
	}
}

// withVolumes names the service whose replicas decide where s goes: s itself, or one that must follow it. It is "" if none has volumes.
func (d destination) withVolumes(s *cluster.ServiceSpec) string {
	for set, i := []string{s.Name}, 0; i < len(set); i++ {
		if !d.views.ServiceOf(d.hosts[0].Name, set[i]).NoVolumes {
			return set[i]
		}
		for _, o := range d.away {
			if slices.Contains(o.Requires, set[i]) && !slices.Contains(set, o.Name) {
				set = append(set, o.Name)
			}
		}
	}
	return ""
}

// newestFirst sorts nodes by their replicas. While the service runs, the replicas that keep up with it count as equal, because
// their positions were read at different times.
func (s Views) newestFirst(service string, nodes []string) []string {
	running := false
	for node := range s {
		running = running || s.ServiceOf(node, service).Active != ""
	}
	slices.SortStableFunc(nodes, func(a, b string) int {
		x, y := cmp.Or(s.CopyOf(a, service, a), new(api.SiteCopy)), cmp.Or(s.CopyOf(b, service, b), new(api.SiteCopy))
		switch first, second := running && x.State == "follows", running && y.State == "follows"; {
		case first && second:
			return 0
		case first:
			return -1
		case second:
			return 1
		}
		return PositionOf(y).Compare(PositionOf(x))
	})
	return nodes
}

func unitName(s *cluster.ServiceSpec) string { return cmp.Or(s.Group, s.Name) }

// Place forecasts the failover of all services of each site, and sets Planned and Unplaced on the replicas. For a service or
// group that does not fit then, Planned is where it would go if it moved alone.
func (s Views) Place() Views {
	done := map[[2]string]bool{}
	for _, view := range s {
		for _, sv := range view.Services {
			if move := [2]string{sv.Holder, view.Site}; view.Host != nil && sv.State == api.SiteAway && !done[move] {
				done[move] = true
				s.destinationAt(view.Site).mark(func(o *cluster.ServiceSpec) bool { return s.ServiceOf(view.Node, o.Name).Holder == sv.Holder })
			}
		}
	}
	return s
}

// PlaceAlone revises the result of Place for a unit that fails over without the other services, if leaving room for them would
// put it on an older replica.
func (s Views) PlaceAlone(u Unit) {
	if slices.ContainsFunc(u, s.plannedOnOlderReplica) {
		s.destinationAt(u[0].Other).mark(func(o *cluster.ServiceSpec) bool { return unitName(o) == u[0].Unit() })
	}
}

func (s Views) plannedOnOlderReplica(sv *snapshot.Shared) bool {
	usable := s.UsableSpares(sv)
	return len(usable) > 0 && PositionOf(Newest(usable)).Compare(PositionOf(usable[0])) > 0
}

func (d destination) mark(selected func(*cluster.ServiceSpec) bool) {
	together := d.place(selected)
	alone := map[string]map[string]plan.Arrival{}
	for _, s := range d.away {
		if unit := unitName(s); together[s.Name].WhyNot != "" && alone[unit] == nil {
			alone[unit] = d.place(func(o *cluster.ServiceSpec) bool { return unitName(o) == unit })
		}
	}
	for _, s := range d.away {
		planned := cmp.Or(alone[unitName(s)][s.Name].Node, together[s.Name].Node)
		for _, node := range s.Nodes {
			if k := d.views.CopyOf(node, s.Name, node); k != nil && selected(s) {
				k.Planned, k.Unplaced = node == planned, together[s.Name].WhyNot
			}
		}
	}
}

func (s Views) placeOn(u Unit, heirs []*api.SiteCopy) map[string]plan.Arrival {
	placed, _ := s.destinationAt(u[0].Other).arrive(func(spec *cluster.ServiceSpec) []string {
		for i, m := range u {
			if m.Name == spec.Name {
				return []string{heirs[i].Node}
			}
		}
		return nil
	})
	return placed
}

// AnyStarts reports whether some member of a unit fits on its heir, and waits for no member that does not.
func (s Views) AnyStarts(u Unit, heirs []*api.SiteCopy) bool {
	placed, down := s.placeOn(u, heirs), map[string]bool{}
	for _, m := range u {
		if placed[m.Name].WhyNot == "" && !slices.ContainsFunc(slices.Concat(m.Spec.After, m.Spec.Requires), func(name string) bool { return down[name] }) {
			return true
		}
		down[m.Name] = true
	}
	return false
}

// WhyNotOn returns why the members of a unit could not all run on their heirs, or "".
func (s Views) WhyNotOn(u Unit, heirs []*api.SiteCopy) string {
	placed := s.placeOn(u, heirs)
	for _, m := range u {
		if why := placed[m.Name].WhyNot; why != "" {
			return fmt.Sprintf("%s could not start at %s, because %s", m.Name, m.Other, why)
		}
	}
	return ""
}

// Fits reports whether a service could run on its heir. For a member of a group, it reports whether the whole group fits at that site.
func (s Views) Fits(sv *snapshot.Shared, heir *api.SiteCopy) bool {
	if sv.Group == "" {
		return s.WhyNotOn(Unit{sv}, []*api.SiteCopy{heir}) == ""
	}
	for _, a := range s.destinationAt(sv.Other).place(func(o *cluster.ServiceSpec) bool { return o.Group == sv.Group }) {
		if a.WhyNot != "" {
			return false
		}
	}
	return true
}

// WhyNotTogether returns a site at which the given services could not all run after they moved, and the reason.
// Replicas that are still being copied count as usable, because a planned move waits for them.
func (s Views) WhyNotTogether(moving Unit) (site, why string) {
	bySite := map[string]map[string]plan.Arrival{}
	for _, m := range moving {
		if bySite[m.Other] == nil {
			bySite[m.Other], _ = s.destinationAt(m.Other).arrive(func(spec *cluster.ServiceSpec) []string {
				moves := slices.ContainsFunc(moving, func(o *snapshot.Shared) bool { return o.Name == spec.Name })
				return slices.DeleteFunc(slices.Clone(spec.Nodes), func(node string) bool {
					k := s.CopyOf(node, spec.Name, node)
					return !moves || k == nil || k.Unable != "" && k.State != "resync"
				})
			})
		}
		if why := bySite[m.Other][m.Name].WhyNot; why != "" {
			return m.Other, NoPlaceText(m.Name, m.Other, why)
		}
	}
	return "", ""
}

// NoPlaceText says that a service does not fit at a site together with the others.
func NoPlaceText(service, site, why string) string {
	return fmt.Sprintf("%s could not start at %s if all services moved there, because then %s", service, site, why)
}

// WhyUnplaced returns why a member of a unit could not run if all services of its site moved, or "".
func (s Views) WhyUnplaced(u Unit) string {
	for _, m := range u {
		for _, k := range s.Spares(m) {
			if k.Unplaced != "" {
				return NoPlaceText(m.Name, m.Other, k.Unplaced)
			}
		}
	}
	return ""
}

// TakeoverCheck returns a function that says why a service could not run at a site after an automatic takeover, or "". Only
// services in automatic mode count against it, because no others would move. Place must have been called.
func (s Views) TakeoverCheck(site string) func(*snapshot.Shared) string {
	d := s.destinationAt(site)
	for i, h := range d.hosts {
		for _, o := range d.away {
			if k := s.CopyOf(h.Name, o.Name, h.Name); o.SiteFailover == "automatic" && k != nil && k.Planned && k.Unplaced == "" {
				d.hosts[i].Running = append(d.hosts[i].Running, o)
			}
		}
	}
	return func(sv *snapshot.Shared) string {
		why := s.WhyUnplaced(Unit{sv})
		if why != "" && sv.Failover != "automatic" && d.place(func(o *cluster.ServiceSpec) bool { return unitName(o) == sv.Unit() })[sv.Name].Node != "" {
			return ""
		}
		return why
	}
}

// PlacementRemedy is what to do about a service that does not fit at a site.
func PlacementRemedy(site string) string {
	return "add capacity or a node at " + site + ", or change load, apart or requires"
}
