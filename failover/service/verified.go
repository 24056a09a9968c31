package service

import (
	"reflect"

	"github.com/hanode/hanode/cluster"
)

// SetVerified records the spec with which the verification of this standby last finished, whatever it found. nil means that there is no result.
// failed means that this node has a finding with which a failover would probably fail.
func (s *Runner) SetVerified(sv *cluster.ServiceSpec, failed bool) {
	s.Needs.mu.Lock()
	changed := sv != s.Needs.verified || failed != s.Needs.verifyFailed
	s.Needs.verified, s.Needs.verifyFailed = sv, failed
	s.Needs.mu.Unlock()
	if changed {
		s.TellHealth()
	}
}

func (d *Needs) failedVerification() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.verifyFailed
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
