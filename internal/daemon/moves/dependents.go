package moves

import (
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// required returns the service of a move that another one has to follow because of requires, or "".
func (c *Change) required(service string) string {
	if spec := c.m.state().Compiled().Service(service); spec != nil && c.Kind != KindApply {
		for _, name := range spec.Requires {
			if c.Before[name].Active != "" {
				return name
			}
		}
	}
	return ""
}

// leader returns the service whose move makes a service move. That may be the service itself.
func (c *Change) leader(service string) string {
	for range c.Before { // no chain is longer
		next := c.required(service)
		if next == "" {
			break
		}
		service = next
	}
	return service
}

// addDependents includes the services that will follow those of the change.
func (c *Change) addDependents(st *api.Status) {
	for known := 0; known < len(c.Before); {
		known = len(c.Before)
		for _, s := range st.Services {
			if _, has := c.Before[s.Name]; !has && s.State == api.StateActive && s.Active != "" && s.Active == c.Before[c.required(s.Name)].Active {
				c.Before[s.Name] = previous{Active: s.Active, Epoch: s.Epoch}
			}
		}
	}
}

// addRequired includes the services whose automatic failback a service has followed, because it cannot return without them.
func (c *Change) addRequired(st *state.State, service, from string) {
	spec := st.Compiled().Service(service)
	if spec == nil {
		return
	}
	for _, name := range spec.Requires {
		s := st.ServiceByName(name)
		if _, has := c.Before[name]; has || s == nil {
			continue
		}
		if d := st.Decision(s.LastMove); d != nil && d.Kind == c.Kind && d.OrderedBy == byPolicy && d.From == from {
			c.Before[name] = previous{Active: from, Epoch: uint64(d.EpochFrom)}
			c.addRequired(st, name, from)
		}
	}
}

// hasYetToFollow reports whether the state of a dependent service says nothing about the move yet.
func (c *Change) hasYetToFollow(st *api.Status, service string, pending []string) bool {
	s, first := st.Service(service), st.Service(c.required(service))
	if s == nil || first == nil || c.m.isPinned(service) {
		return false
	}
	return slices.Contains(pending, first.Name) || s.Active != "" && first.Active != "" && s.Active != first.Active
}

// isPinned reports whether no automatic move applies to a service.
func (m *Mover) isPinned(service string) bool {
	s := m.state().ServiceByName(service)
	return s == nil || s.Lock.Held || s.PausedUntil > m.clock.Now().UnixMilli()
}
