package snapshot

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// Tenant is who has a service, as this node sees it.
type Tenant struct {
	No         cluster.ServiceNo // 0: there is no such service
	Holder     *state.Member     // nil: nobody
	Here       bool              // it is this node,
	Heard      bool              // or one that can be asked
	Stopped    bool              // by order
	Everywhere bool              // each of its nodes runs it
	Nodes      []string          // that may have it
}

// Tenant returns which node has a service.
func (s *Snapshot) Tenant(service string) (t Tenant) {
	sv := s.State().ServiceByName(service)
	if sv == nil {
		return t
	}
	t.No, t.Stopped = sv.No, sv.Stopped
	if spec := s.State().Compiled().Service(service); spec != nil {
		t.Nodes, t.Everywhere = spec.Nodes, spec.Run == "everywhere"
	}
	if m := s.State().Member(sv.Lock.Holder.Node); m != nil {
		one := *m
		t.Holder, t.Here, t.Heard = &one, m.No == s.Self(), s.Alive(m.No)
	}
	return t
}

// Name is that of the holder, or "nobody".
func (t *Tenant) Name() string {
	if t.Holder == nil {
		return "nobody"
	}
	return t.Holder.Name
}
