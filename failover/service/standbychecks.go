package service

import (
	"strings"

	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/failover/supervise"
)

// A check with from = ["standby"] tests something that a takeover needs, such as a container image. The standby is
// ready only while all such checks succeed. Checks that the active runs too do not count, because many of them succeed
// only where the service runs. Checks of the service's own VIPs do not count either: they fail when the active does, and
// would then prevent the failover. Package remedy adds the checks of the node's own network and storage.

// standbyVerdict is the result of the checks that only a standby runs.
type standbyVerdict struct {
	failed  string // which checks have failed, with their output
	pending bool   // a check has no result yet
}

// noteStandbyCheck keeps the latest status of a check. Unlike Runner.checks, this survives a reset of the service's
// health, after which the agent reports nothing until a state changes.
func (d *Needs) noteStandbyCheck(c agent.Status) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.checks == nil {
		d.checks = map[string]agent.Status{}
	}
	d.checks[c.Name] = c
}

// lastStandbyChecks returns the latest status of the checks that this node runs as a standby. It is empty on the active.
func (s *Runner) lastStandbyChecks() map[string]agent.Status {
	out := map[string]agent.Status{}
	s.Needs.mu.Lock()
	defer s.Needs.mu.Unlock()
	for _, k := range s.Spec().Checks {
		if c, ok := s.Needs.checks[k.Name]; ok && !s.serving() && remedy.RunsAs(s.Spec(), &k, supervise.Standby) {
			out[k.Name] = c
		}
	}
	return out
}

// resetStandbyChecks forgets all results, because the checks start again.
func (s *Runner) resetStandbyChecks() {
	s.Needs.mu.Lock()
	s.Needs.checks = nil
	s.Needs.mu.Unlock()
	s.judgeStandbyChecks()
}

// judgeStandbyChecks updates the verdict, and reports a change to the core.
func (s *Runner) judgeStandbyChecks() {
	var v standbyVerdict
	var failed []string
	d := &s.Needs
	d.mu.Lock()
	spec := s.Spec()
	for _, k := range spec.Checks {
		if s.RunsEverywhere() || !plan.TestsStandby(&k, spec.VIPs) && !remedy.ComparesStorage(spec, &k) || s.checkPaused(k.Name) {
			continue
		}
		switch c := d.checks[k.Name]; {
		case hasNotPassed(c):
			failed = append(failed, "check "+k.Name+" is failing: "+c.Output)
		case c.LastOK == 0 && !c.NotRun:
			v.pending = true
		}
	}
	v.failed = strings.Join(failed, "; ")
	changed := v != d.checked
	d.checked = v
	d.mu.Unlock()
	if s.judgeNetwork() || changed {
		s.TellHealth()
	}
}

// awaitsChecks reports whether a check of the standby has no result yet.
func (d *Needs) awaitsChecks() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checked.pending || d.network.pending
}

// hasNotPassed reports whether a check has failed, or has had only failures so far.
func hasNotPassed(c agent.Status) bool {
	return c.State == agent.StateFailed || c.State == agent.StateFailing && c.LastOK == 0
}
