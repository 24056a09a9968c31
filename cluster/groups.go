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
