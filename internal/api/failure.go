package api

import "slices"

// ProcessesRun reports whether the service has processes, and all of them run on the node that was asked.
func (s *Service) ProcessesRun() bool {
	return len(s.Processes) > 0 && !slices.ContainsFunc(s.Processes, func(p Process) bool { return p.State != "running" })
}

// Failure describes a service that has failed on its active node, as in "db is not running on a".
func (s *Service) Failure() string {
	if s.ProcessesRun() {
		return s.Name + " is unhealthy on " + s.Active
	}
	return s.Name + " is not running on " + s.Active
}
