package service

import (
	"maps"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/failover/supervise"
)

// A check of the network never marks the active service as failed. The active node asks to leave instead, which the planner allows
// only if a standby is ready. A standby is ready only while it passes the same check.

// networkVerdict is the result of the checks of the network on this node.
type networkVerdict struct {
	leave   string // why an active service should move away
	unfit   string // why no service should move here
	pending bool   // a check has no result yet
}

// judgeNetwork updates the verdict, and reports whether it has changed.
func (s *Runner) judgeNetwork() bool {
	spec, d := s.Spec(), &s.Needs
	if !slices.ContainsFunc(spec.Checks, func(k cluster.CheckSpec) bool { return remedy.ComparesNetwork(spec, &k) }) {
		return d.setNetworkVerdict(networkVerdict{})
	}
	d.judging.Lock()
	defer d.judging.Unlock()
	d.mu.Lock()
	results := maps.Clone(d.checks)
	d.mu.Unlock()
	var v networkVerdict
	now, checks := s.w.Now(), s.unpaused(spec.Checks)
	lasting, recent := map[string]agent.Status{}, map[string]agent.Status{}
	passed := map[string]bool{}
	for _, k := range checks {
		s.mu.Lock()
		onTrial := s.onTrial(k.Name)
		s.mu.Unlock()
		if onTrial || !remedy.ComparesNetwork(spec, &k) {
			continue
		}
		c := results[k.Name]
		v.pending = v.pending || c.LastOK == 0 && !c.NotRun && !hasNotPassed(c)
		if c.State == agent.StateFailed && now.Sub(c.Since) >= remedy.Skew(&k) && !agent.NeedsVIP(spec, &k) {
			lasting[k.Name] = c
		}
		// A change of role restarts the checks. One lost packet must not count for more here than it does on the other nodes.
		if passed[k.Name] = c.State != agent.StateFailed && (c.LastOK != 0 || d.passed[k.Name]); hasNotPassed(c) && !passed[k.Name] {
			recent[k.Name] = agent.Status{Name: k.Name, State: agent.StateFailed, Output: c.Output, Since: now}
		} else if last, ok := d.recentFailures[k.Name]; ok && now.Sub(last.Since) < remedy.Skew(&k) {
			recent[k.Name] = last
		}
	}
	d.recentFailures, d.passed = recent, passed
	_, v.leave = agent.Failed(lasting, checks, spec.Healthy, supervise.Active)
	_, v.unfit = agent.Failed(recent, checks, spec.Healthy, supervise.Active)
	return d.setNetworkVerdict(v)
}

func (d *Needs) setNetworkVerdict(v networkVerdict) (changed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed, d.network = d.network != v, v
	return changed
}

func (d *Needs) networkVerdict() networkVerdict {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.network
}

// judgePrograms applies the service's healthy rule, and removes the checks of the network from results. Those checks can help to satisfy
// the rule, but the service has failed only if it would fail without them too.
func (s *Runner) judgePrograms(results map[string]agent.Status) (ready, failed bool, why string) {
	spec, role := s.Spec(), s.role()
	all := s.unpaused(spec.Checks)
	ready = agent.Ready(results, all, spec.Healthy, role)
	failed, _ = agent.Failed(results, all, spec.Healthy, role)
	var own []cluster.CheckSpec
	for _, k := range all {
		if remedy.TestsNetwork(spec, &k) {
			delete(results, k.Name)
		} else {
			own = append(own, k)
		}
	}
	if failed {
		failed, why = agent.Failed(results, own, spec.Healthy, role)
	}
	return ready || agent.Ready(results, own, spec.Healthy, role), failed, why
}
