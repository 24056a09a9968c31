package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Neighbour is another service, as far as it matters where this one may run.
type Neighbour struct {
	Name    string
	Spec    *cluster.ServiceSpec
	Active  cluster.MemberNo // who holds it, is heard, and has not released it; 0: nobody
	Coming  cluster.MemberNo // whom it is being granted to
	Stopped bool
	Reports map[cluster.MemberNo]Report // of a service that runs everywhere
	Facts   *Service                    // of a service that needs a lease; nil: the forecast does not move it

	// Only for forecasts: its failover needs a power-off through devices that have failed their tests, or were not tested.
	FenceBroken, FenceUntested bool
}

// PlannedMove is a switchover, a drain or a failback. The moves of the services that follow it are recorded in the same way.
type PlannedMove struct{ Service, Kind, By, Reason string }

// fullCapacity is the capacity of a node that the spec does not name, in % units of load.
const fullCapacity = 100

func (v *View) neighbour(name string) *Neighbour {
	for i := range v.Others {
		if v.Others[i].Name == name {
			return &v.Others[i]
		}
	}
	return nil
}

// together says why a service may not run on a node because of the other services: what it requires is not there, what it must be apart from is, or
// the node is full. "": it may. Of two that must be apart the one with the higher priority wins, and so it is with the last capacity: what is worth
// less gives way, see GiveWay.
func (v *View) together(s *Service, m *Member) string {
	for _, name := range s.Spec.Requires {
		n := v.neighbour(name)
		switch {
		case n == nil:
			return fmt.Sprintf("%s cannot run %s because the required service %s is not in the spec", m.Name, s.Name, name)
		case n.Spec.Run == "everywhere":
			if r, ok := n.Reports[m.No]; !ok || !r.Ready || r.Unhealthy {
				return fmt.Sprintf("%s cannot run %[3]s because the required service %[2]s is not healthy there", m.Name, name, s.Name)
			}
		case n.Active != m.No:
			return fmt.Sprintf("%s cannot run %[3]s because the required service %[2]s is not active there", m.Name, name, s.Name)
		}
	}
	precedes := func(n *Neighbour) bool { return n.Spec.Priority >= s.Spec.Priority }
	// It must not displace a service that it requires, or that one with precedence requires there.
	required := v.requiredBy(s.Spec, nil)
	if v.crowds(s, m) {
		for i := range v.Others {
			if n := &v.Others[i]; n.Name != s.Name && n.on(m) && precedes(n) {
				required = v.requiredBy(n.Spec, required)
			}
		}
	}
	for i := range v.Others {
		n := &v.Others[i]
		if n.Name != s.Name && n.on(m) && Apart(s.Spec, n.Spec) && (precedes(n) || slices.Contains(required, n)) {
			return fmt.Sprintf("%s is running %s, which must not share a node with %s", m.Name, n.Name, s.Name)
		}
	}
	// The lowest priority gives way first, so it cannot displace those that outrank a required service either.
	return v.full(s, m, func(n *Neighbour) bool {
		return precedes(n) ||
			slices.ContainsFunc(required, func(r *Neighbour) bool {
				return r == n || r.on(m) && r.Spec.Load > 0 && n.Spec.Priority > r.Spec.Priority
			})
	})
}

// crowds reports whether a node has a service of lower priority than s, and s cannot run together with all that are there.
func (v *View) crowds(s *Service, m *Member) bool {
	if !slices.ContainsFunc(v.Others, func(n Neighbour) bool { return n.on(m) && n.Spec.Priority < s.Spec.Priority }) {
		return false
	}
	return v.full(s, m, func(*Neighbour) bool { return true }) != "" ||
		slices.ContainsFunc(v.Others, func(n Neighbour) bool { return n.Name != s.Name && n.on(m) && Apart(s.Spec, n.Spec) })
}

// requiredBy adds to all the services that one requires, directly or not.
func (v *View) requiredBy(spec *cluster.ServiceSpec, all []*Neighbour) []*Neighbour {
	for _, name := range spec.Requires {
		if n := v.neighbour(name); n != nil && !slices.Contains(all, n) {
			all = v.requiredBy(n.Spec, append(all, n))
		}
	}
	return all
}

// requiredHere returns a chain of services, each required by the one before, that keeps s on this node.
func (v *View) requiredHere(s *Service) (chain []string) {
	stays := func(name string) bool {
		n := v.neighbour(name)
		return n != nil && n.Active != 0 && n.Active == v.Self && n.Coming == 0 && !slices.Contains(chain, name)
	}
	for spec := s.Spec; spec != nil; spec = v.neighbour(chain[len(chain)-1]).Spec {
		i := slices.IndexFunc(spec.Requires, stays)
		if i < 0 {
			break
		}
		chain = append(chain, spec.Requires[i])
	}
	return chain
}

// strandsDependent reports whether a service that requires s, directly or not, can run on the active node of s but could not follow s to another one.
func (v *View) strandsDependent(s *Service, to *Member) bool {
	moving := []string{s.Name}
	for i := 0; i < len(moving); i++ {
		for _, n := range v.Others {
			switch {
			case n.Facts == nil || n.Stopped || !slices.Contains(n.Spec.Requires, moving[i]) || !v.mayRun(n.Facts, v.Member(s.Lock.Holder.Node)):
			case !v.mayRun(n.Facts, to):
				return true
			case !slices.Contains(moving, n.Name):
				moving = append(moving, n.Name)
			}
		}
	}
	return false
}

// strandsCompetitor reports whether a move of s would displace a service that runs on the target or is about to start there,
// and that no other node is ready to take. It ignores the capacity of those nodes, which the move itself changes.
func (v *View) strandsCompetitor(s *Service, to *Member) bool {
	then := *v
	then.Others = slices.Clone(v.Others)
	then.Expect(s.Name, to.No)
	return slices.ContainsFunc(v.Others, func(n Neighbour) bool {
		f := n.Facts
		if f == nil || f.Paused || f.Lock.Held || n.Spec.Priority >= s.Spec.Priority || !n.on(to) && !n.isDown() || !v.mayRun(f, to) {
			return false
		}
		elsewhere := slices.ContainsFunc(v.Members, func(m Member) bool { return m.No != to.No && !m.Drained && v.mayRun(f, &m) })
		return !elsewhere && then.together(f, to) != "" && v.together(f, to) == ""
	})
}

// mayRun reports whether a node could run a service, apart from the placement of other services.
func (v *View) mayRun(f *Service, m *Member) bool {
	return f.Lock.MayHold(v.Group, lock.Holder{Node: m.No, Inc: m.Inc}) == lock.Accepted && !f.Avoids.Has(m.No) && v.able(f, m)
}

// waitsForAnother reports whether the service is down, and may start when a service that it depends on moves.
func (n *Neighbour) waitsForAnother() bool {
	return n.Active == 0 && n.Coming == 0 && len(n.Spec.Requires)+len(n.Spec.After) > 0
}

// on says whether the service takes a node's room: it is there, or on its way.
func (n *Neighbour) on(m *Member) bool { return n.Active == m.No || n.Coming == m.No }

// Apart reports whether two services must not be active on the same node.
func Apart(a, b *cluster.ServiceSpec) bool {
	return slices.Contains(a.Apart, b.Name) || slices.Contains(b.Apart, a.Name)
}

// full returns why a service does not fit on a node next to the services that take precedence, or "".
func (v *View) full(s *Service, m *Member, precedes func(*Neighbour) bool) string {
	if s.Spec.Load == 0 {
		return ""
	}
	competes := func(n *Neighbour) bool {
		return n.on(m) && n.Spec.Load > 0 && n.Name != s.Name && precedes(n)
	}
	capacity, used := v.capacity(m), 0
	for i := range v.Others {
		if n := &v.Others[i]; competes(n) {
			used += n.Spec.Load
		}
	}
	if used+s.Spec.Load <= capacity {
		return ""
	}
	var by []byte // the leader builds this for each service that is down, many times a second
	for i := range v.Others {
		if n := &v.Others[i]; competes(n) {
			by = append(append(append(by, ", "...), n.Name...), ' ')
			by = strconv.AppendInt(by, int64(n.Spec.Load), 10)
		}
	}
	if len(by) == 0 {
		return fmt.Sprintf("%s has a capacity of %d, but %s has a load of %d", m.Name, capacity, s.Name, s.Spec.Load)
	}
	return fmt.Sprintf("%s has no spare capacity (capacity %d, already running %s, and %s has a load of %d)", m.Name, capacity, by[len(", "):], s.Name, s.Spec.Load)
}

// GiveWay says why the active has to let the service go although it is well: because of services of higher priority, or because what it requires is
// not here any more. to is where it goes; nil: nowhere, and then it stops until there is room.
func (v *View) GiveWay(s *Service) (to *Member, why string) {
	self := v.Member(v.Self)
	if self == nil || s.Paused || s.Lock.Held || s.Spec == nil || len(v.Others) == 0 || v.Leaderless {
		return nil, ""
	}
	if why = v.clash(s, self); why == "" || v.withoutArrivals().clash(s, self) == "" {
		return nil, ""
	}
	return v.other(s.unstuck()), why
}

// withoutArrivals returns the view without the moves that have not been granted. Only the leader knows of them, and they may wait for long.
func (v *View) withoutArrivals() *View {
	now := *v
	now.Others = slices.Clone(v.Others)
	for i := range now.Others {
		now.Others[i].Coming = 0
	}
	return &now
}

// Displaced reports whether a service gives way only because other services have the better claim to this node.
func (v *View) Displaced(s *Service) bool {
	self := v.Member(v.Self)
	return v.lacksRequired(s, self) == "" && v.displacement(s, self) != ""
}

// FollowsAfterResync reports whether a required service has moved to a node whose replica of s can still catch up. That needs an active node.
// It is false if a service that must be apart from s has arrived here.
func (v *View) FollowsAfterResync(s *Service) bool {
	if NeverInSync(s.Spec) || slices.ContainsFunc(v.Others, func(n Neighbour) bool { return n.on(v.Member(v.Self)) && Apart(s.Spec, n.Spec) }) {
		return false
	}
	return slices.ContainsFunc(v.requiredBy(s.Spec, nil), func(n *Neighbour) bool {
		m := v.Member(n.Active)
		return m != nil && s.Lock.MayHold(v.Group, lock.Holder{Node: m.No, Inc: m.Inc}) == lock.NotInSync
	})
}

// GivesWayAs is the kind of the move after GiveWay. A service that is only an address has not failed itself, so it follows
// the services that it requires without using up its failover limit.
func (s *Service) GivesWayAs() string {
	if len(s.Spec.Requires) > 0 && len(s.Spec.Processes) == 0 && !s.Lock.Data && !s.Lock.Required {
		return "switchover"
	}
	return "failover"
}

// CanEvict reports whether the placement or health of another service can be a reason for s to leave its node.
func CanEvict(other, s *cluster.ServiceSpec) bool {
	return slices.Contains(s.Requires, other.Name) || Apart(s, other) || s.Load > 0 && other.Load > 0 && other.Priority > s.Priority ||
		s.Readers != nil && s.Readers.Database == other.Name
}

// clash returns why a service cannot stay on its active node, or "".
func (v *View) clash(s *Service, m *Member) string {
	return cmp.Or(v.lacksRequired(s, m), v.displacement(s, m))
}

// lacksRequired returns why a service that is active on a node cannot use one that it requires, or "".
func (v *View) lacksRequired(s *Service, m *Member) string {
	for _, name := range s.Spec.Requires {
		n := v.neighbour(name)
		switch {
		case n == nil || n.Stopped:
		case n.Spec.Run == "everywhere":
			if r, ok := n.Reports[m.No]; ok && (r.Unhealthy || !r.Ready && n.Spec.StopsOnPartition()) {
				return fmt.Sprintf("%[2]s requires %[1]s, which is not healthy on %[3]s", name, s.Name, m.Name)
			}
		case n.Active != 0 && n.Active != m.No:
			return fmt.Sprintf("%[2]s requires %[1]s, which is active on %[3]s", name, s.Name, v.name(n.Active))
		}
	}
	return ""
}

// displacement returns why other services displace one that is active on a node, or "". Capacity displaces only a lower priority.
func (v *View) displacement(s *Service, m *Member) string {
	for i := range v.Others {
		n := &v.Others[i]
		if n.Name != s.Name && n.on(m) && Apart(s.Spec, n.Spec) && (n.Spec.Priority > s.Spec.Priority || n.Spec.Priority == s.Spec.Priority && n.Name < s.Name) {
			return fmt.Sprintf("%s is active on %s and must not share a node with %s", n.Name, m.Name, s.Name)
		}
	}
	return v.full(s, m, func(n *Neighbour) bool { return n.Spec.Priority > s.Spec.Priority })
}
