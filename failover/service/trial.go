package service

import (
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/failover/supervise"
)

// trial names the checks that were added or changed while the service was healthy. Until they pass, their failure is
// more likely a mistake in the spec than a fault of the service, so it restarts nothing.
type trial struct {
	checks  []string
	readyAt cluster.Instant // the trial ends with this start of the service, because the next one has to prove itself
}

// onTrial requires mu.
func (s *Runner) onTrial(check string) bool {
	return s.readyAt != 0 && s.trial.readyAt == s.readyAt && s.serving() && slices.Contains(s.trial.checks, check)
}

// beginTrial requires mu.
func (s *Runner) beginTrial(old, next []cluster.CheckSpec) {
	t := trial{readyAt: s.readyAt}
	for _, k := range next {
		known := slices.ContainsFunc(old, func(o cluster.CheckSpec) bool {
			o.Every, o.Failures, o.For, o.OnFailure = k.Every, k.Failures, k.For, k.OnFailure
			return reflect.DeepEqual(o, k)
		})
		if s.health.unhealthy == "" && (!known || s.onTrial(k.Name)) {
			t.checks = append(t.checks, k.Name)
		}
	}
	s.trial = t
}

// excuseTrial removes from results the failures of the checks that remain on trial. It requires mu.
func (s *Runner) excuseTrial(results map[string]agent.Status) {
	spec := s.Spec()
	s.trial.checks = slices.DeleteFunc(s.trial.checks, func(name string) bool {
		return results[name].LastOK != 0 || agent.Ready(results, spec.Checks, spec.Healthy, supervise.Active)
	})
	for name := range results {
		if s.onTrial(name) {
			results[name] = agent.Status{Name: name, NotRun: true}
		}
	}
}

// ignoredFailures has, for each failed check that causes neither a restart nor a move, when that was first seen.
type ignoredFailures map[string]time.Time

// report raises and clears the alarms for such checks.
func (since ignoredFailures) report(s *Runner) {
	spec, asStandby := s.Spec(), s.lastStandbyChecks()
	for i := range spec.Checks {
		k := &spec.Checks[i]
		s.mu.Lock()
		c, ignored := s.checks[k.Name], s.onTrial(k.Name)
		s.mu.Unlock()
		outside, network := false, !ignored && s.serving() && remedy.TestsNetwork(spec, k)
		if seen := asStandby[k.Name]; seen.State == agent.StateFailed && plan.NamesVIP(k, spec.VIPs) {
			c, outside, ignored = seen, true, s.w.IsServed != nil && s.w.IsServed(s.No)
		}
		switch first, known := since[k.Name]; {
		case !ignored && !network || c.State != agent.StateFailed || s.checkPaused(k.Name):
			since.clear(s, k.Name)
		case !known:
			since[k.Name] = time.Now()
		case network:
			s.w.Raise(alarm.CheckOfNetwork, s.Name+"/"+k.Name, s.w.Node, k.Target, k.Name, c.Output)
		case !outside:
			s.w.Raise(alarm.CheckUnproven, s.Name+"/"+k.Name, s.w.Node, k.Name, c.Output)
		case time.Since(first) > k.Every+k.Timeout: // an earlier result may be from before the service became ready
			s.w.Raise(alarm.CheckFailed, s.Name+"/"+k.Name, s.w.Node, k.Name, c.Output)
		}
	}
}

func (since ignoredFailures) clear(s *Runner, check string) {
	if _, known := since[check]; known {
		delete(since, check)
		s.w.Clear(alarm.CheckFailed, s.Name+"/"+check)
	}
}
