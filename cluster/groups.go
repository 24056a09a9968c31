package cluster

import (
	"slices"
	"strings"
)

// MaxGroupSize is the most services that one group can have.
const MaxGroupSize = 32

// Members returns the services of a group in start order, or nil if there is no such group. Services that do not depend on each other
// are sorted by name, so that both sites get the same order. s may be nil.
func (s *Spec) Members(group string) (ordered []*ServiceSpec) {
	if s == nil || group == "" {
		return nil
	}
	var left []*ServiceSpec
	for i := range s.Services {
		if s.Services[i].Group == group {
			left = append(left, &s.Services[i])
		}
	}
	slices.SortFunc(left, func(a, b *ServiceSpec) int { return strings.Compare(a.Name, b.Name) })
	for len(left) > 0 {
		next := slices.IndexFunc(left, func(sv *ServiceSpec) bool { return !slices.ContainsFunc(left, sv.StartsAfter) })
		next = max(next, 0) // a cycle, which the compiler refuses
		ordered, left = append(ordered, left[next]), slices.Delete(left, next, next+1)
	}
	return ordered
}

// GroupOf returns the members of a service's group in start order, or nil if it is in no group.
func (s *Spec) GroupOf(service string) []*ServiceSpec {
	if sv := s.Service(service); sv != nil {
		return s.Members(sv.Group)
	}
	return nil
}

// StartsAfter reports whether the service waits directly for another member of its group. Within a group, requires implies after.
func (s *ServiceSpec) StartsAfter(other *ServiceSpec) bool {
	return s.Group != "" && s.Group == other.Group && (slices.Contains(s.After, other.Name) || slices.Contains(s.Requires, other.Name))
}

// Dependents returns the members that start after a service, directly or not. members must be in start order.
func Dependents(members []*ServiceSpec, of *ServiceSpec) []*ServiceSpec {
	chain := []*ServiceSpec{of}
	for _, sv := range members {
		if slices.ContainsFunc(chain, sv.StartsAfter) {
			chain = append(chain, sv)
		}
	}
	return chain[1:]
}

// NamesOf returns the names of some services.
func NamesOf(services []*ServiceSpec) (names []string) {
	for _, sv := range services {
		names = append(names, sv.Name)
	}
	return names
}

// DeferJoins takes some services out of their groups, and records each group in Joins (A6). The remaining members keep
// their start order, and those that a deferred one would have tied to one node stay tied.
func (s *Spec) DeferJoins(names []string) {
	for _, name := range names {
		members, out := s.GroupOf(name), s.Service(name)
		if members == nil {
			continue
		}
		isMember := func(n string) bool { return slices.Contains(NamesOf(members), n) }
		required := slices.DeleteFunc(slices.Clone(out.Requires), func(n string) bool { return !isMember(n) })
		for _, m := range members {
			if m.StartsAfter(out) {
				m.After = replaced(m.After, name, slices.Concat(out.After, required))
			}
			if slices.Contains(m.Requires, name) {
				m.Requires = replaced(m.Requires, name, required)
			}
		}
		out.Group, out.Joins, out.After, out.Requires = "", out.Group, nil, slices.DeleteFunc(out.Requires, isMember)
	}
	for _, name := range names { // a group must not have the name of a service outside it
		if members := s.Members(name); members != nil {
			s.renameGroup(name, members[0].Name)
		}
	}
}

// replaced returns a sorted list of names with others in the place of one.
func replaced(names []string, old string, others []string) []string {
	all := slices.DeleteFunc(slices.Concat(names, others), func(n string) bool { return n == old })
	slices.Sort(all)
	return slices.Compact(all)
}

func (s *Spec) renameGroup(from, to string) {
	for i := range s.Services {
		switch sv := &s.Services[i]; from {
		case sv.Group:
			sv.Group = to
		case sv.Joins:
			sv.Joins = to
		}
	}
}

// Joining returns the services whose membership of a group is deferred. s may be nil.
func (s *Spec) Joining() (names []string) {
	for i := 0; s != nil && i < len(s.Services); i++ {
		if s.Services[i].Joins != "" {
			names = append(names, s.Services[i].Name)
		}
	}
	return names
}
