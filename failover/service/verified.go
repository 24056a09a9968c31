package service

import (
	"reflect"

	"github.com/hanode/hanode/cluster"
)

// SetVerified records the spec with which the verification of this standby last finished, whatever it found. nil means that there is no result.
func (s *Runner) SetVerified(sv *cluster.ServiceSpec) {
	s.Needs.mu.Lock()
	was := s.Needs.verified
	s.Needs.verified = sv
	s.Needs.mu.Unlock()
	if sv != was {
		s.TellHealth()
	}
}

// noteActive discards the standby's result. A successful start replaces the built-in checks, so a switchover does not interrupt protection.
func (d *Needs) noteActive(sv *cluster.ServiceSpec, ready bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.verified = nil; ready {
		d.served = sv
	}
}

// Unverified reports whether this node has no evidence yet about the service's current processes and verify blocks.
func (s *Runner) Unverified() bool {
	sv, d := s.Spec(), &s.Needs
	covers := func(old *cluster.ServiceSpec) bool {
		return old != nil && reflect.DeepEqual(old.Processes, sv.Processes) && reflect.DeepEqual(old.Verifies, sv.Verifies)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.RunsEverywhere() || covers(d.verified) {
		return false
	}
	return len(sv.Verifies) > 0 || len(sv.Processes) > 0 && !covers(d.served)
}
