package plan

import "time"

// The failover limit ends flapping. It never keeps a service from running, and does not apply to the loss of a node.
const (
	firstRetry = time.Minute // for which a service must stay down on a working node before it tries another one
	firstPause = time.Second // between two grants, if the service is not running anywhere

	retryDoublings = 6
	pauseDoublings = 3
)

// Spent reports whether a service has reached its failover limit.
func (v *View) Spent(s *Service) bool { return v.Damping > 0 && s.Moves >= v.Damping }

// RetryAfter is how long a service must have been failing on its active node before that node hands it over.
func (v *View) RetryAfter(s *Service) time.Duration { return v.backoff(s, firstRetry, retryDoublings) }

// backoff is 0 below the limit, and doubles with each failover beyond it.
func (v *View) backoff(s *Service, first time.Duration, doublings int) time.Duration {
	if !v.Spent(s) {
		return 0
	}
	return first << min(s.Moves-v.Damping, doublings)
}

// failsOverTooSoon reports whether a failover must wait, because the nodes give the service up as fast as they get it.
func (v *View) failsOverTooSoon(s *Service) bool {
	return !v.Silent(s.Lock.Holder.Node) && s.Since < v.backoff(s, firstPause, pauseDoublings)
}

// prefersHolder reports whether a service that has lost its lease should resume where it was.
func (v *View) prefersHolder(s *Service) bool {
	h := v.Member(s.Lock.Holder.Node)
	if h == nil || h.Inc != s.Lock.Holder.Inc || KeepsOwnState(s.Spec) { // only the standby still has that state
		return false
	}
	return s.Interrupted || v.Spent(s) && !v.Silent(h.No) && s.Since >= firstRetry // a node that keeps losing its lease is not healthy
}

// resumesAtOnce reports whether the holder has stopped the service, and could start it again without waiting. Its health matters only if
// the other candidate, which may be nil, is healthier.
func (v *View) resumesAtOnce(s *Service, other *Member) bool {
	h := v.Member(s.Lock.Holder.Node)
	report, reported := s.Reports[h.No]
	whyNot, _ := v.rank(s, h, h.Name, 0)
	noWorse := !report.Unhealthy || other != nil && s.Reports[other.No].Unhealthy
	return s.Released && reported && whyNot == "" && noWorse && v.awaitsReplica(s, h) == ""
}

// resumesWhilePaused reports whether a paused service may start again on its last node. During a pause, an operator may be running
// the resources of its agents or using its shared disks on another node.
func (v *View) resumesWhilePaused(s *Service) bool {
	return len(s.Spec.ExclusiveAgents())+len(s.Spec.Disks) == 0 && !KeepsOwnState(s.Spec) && v.mayReturn(s)
}
