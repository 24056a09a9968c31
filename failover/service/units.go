package service

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/unit"
)

// unitRunner is a Supervisor that can run systemd units.
type unitRunner interface {
	UnitFaults() map[string]unit.Fault
	Excuses(lastOK cluster.Instant) bool
}

// units returns the current supervisor, or nil if it cannot run units.
func (s *Runner) units() unitRunner {
	procs := s.procs
	if c, ok := procs.(*crew); ok {
		procs = c.present()
	}
	units, _ := procs.(unitRunner)
	return units
}

// isRestarting reports whether somebody else's restart or reload of a unit keeps the service from serving. Called with mu held.
// A service that runs everywhere stays ready, because otherwise each restart would move the services that require it.
func (s *Runner) isRestarting() bool {
	return (s.health.interrupted || s.health.excused) && !s.RunsEverywhere()
}

// tendUnits turns the faults of units into doubts about the fence, and notes whether systemd is restarting a unit. It reports whether the latter has changed.
func (s *Runner) tendUnits() (changed bool) {
	units := s.units()
	if units == nil {
		return false
	}
	faults := units.UnitFaults()
	if len(faults) == 0 {
		return false
	}
	for name, f := range faults {
		if f == (unit.Fault{}) {
			s.Needs.ClearDoubt("unit " + name)
		} else {
			s.Needs.SetDoubt("unit "+name, Doubt{Why: f.Why, Remedy: f.Remedy})
		}
	}
	interrupted := slices.ContainsFunc(s.procs.Processes(), func(p supervise.ProcessState) bool { return p.Interrupted })
	s.mu.Lock()
	defer s.mu.Unlock()
	changed, s.health.interrupted = interrupted != s.health.interrupted, interrupted
	return changed
}

// unitsExcuse reports whether somebody else's restart or reload of a unit explains every failed check.
func (s *Runner) unitsExcuse(checks map[string]agent.Status) bool {
	units := s.units()
	if units == nil {
		return false
	}
	for _, c := range checks {
		if c.State == agent.StateFailed && !units.Excuses(c.LastOK) {
			return false
		}
	}
	return true
}

// noteExcused records whether failed checks are tolerated for now, and returns that.
func (s *Runner) noteExcused(excused bool) bool {
	s.mu.Lock()
	changed := s.health.excused != excused
	s.health.excused = excused
	s.mu.Unlock()
	if changed {
		s.TellHealth()
	}
	return excused
}
