package state

import "slices"

// KindShutdown is the kind of decision with which an active node records that it has stopped a service for a shutdown,
// and that all writes of the epoch are durable on the replicas in sync.
const KindShutdown = "shutdown"

// FlushedAtShutdown reports whether the log has such a decision for the present epoch of a service.
func (s *State) FlushedAtShutdown(v *Service) bool {
	return slices.ContainsFunc(s.Decisions, func(d Decision) bool {
		return d.Kind == KindShutdown && d.Service == v.Name && d.EpochFrom == v.Lock.Epoch
	})
}
