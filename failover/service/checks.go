package service

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/base/rt"
)

// onCheck takes a check's change of state.
func (s *Runner) onCheck(c agent.Status) {
	s.w.Log.Info("check", "service", s.Name, "check", c.Name, "state", string(c.State), "output", c.Output)
	s.mu.Lock()
	if s.checks == nil {
		s.checks = map[string]agent.Status{}
	}
	s.checks[c.Name] = c
	s.mu.Unlock()
	s.Needs.noteStandbyCheck(c)
	s.raiseCheckAlarms(c)
	s.judgeChecks("check " + c.Name + " " + string(c.State))
}

// raiseCheckAlarms raises or clears the alarms for results that are neither a success nor a failure.
func (s *Runner) raiseCheckAlarms(c agent.Status) {
	object := s.Name + "/" + c.Name
	if c.Warning {
		s.w.Raise(alarm.CheckWarning, object, s.w.Node, c.Output)
	} else {
		s.w.Clear(alarm.CheckWarning, object)
	}
	switch {
	case c.Refused:
		s.w.Raise(alarm.CheckRefused, object, s.w.Node, c.Output)
	case c.NotRun:
		s.w.Raise(alarm.CheckNotRun, object, s.w.Node, c.Output)
	default:
		s.w.Clear(alarm.CheckNotRun, object)
	}
}

// judgeEvery is how often the checks are judged even if none has changed: the time to become ready may have ended meanwhile.
const judgeEvery = 500 * time.Millisecond

// keepJudging judges from time to time, until ctx ends.
func (s *Runner) keepJudging(ctx context.Context) {
	ignored := ignoredFailures{}
	rt.Every(ctx, judgeEvery, func() {
		s.judgeChecks("checks ok")
		ignored.report(s)
		s.retryEverywhere()
	})
	for check := range ignored {
		ignored.clear(s, check)
	}
}

// judgeChecks decides what the checks say of the service. They mark it as failed only after it has been ready once in this tenure, or after the
// processes' start_timeout.
func (s *Runner) judgeChecks(news string) {
	s.judgeStandbyChecks()
	s.mu.Lock()
	all := map[string]agent.Status{}
	for k, v := range s.checks {
		all[k] = v
	}
	s.excuseTrial(all)
	ready, failed, why := s.judgePrograms(all)
	if ready {
		s.health.exitedAt = 0
	}
	judging := s.readyAt != 0 && !s.recoversFromExit() || s.readyAt == 0 && s.pastStart()
	worse := s.health.missingPage && !onlyNotFound(all) && !s.recoversFromExit() // on_failure has yet to apply to the new fault
	ill := s.health.unhealthy != "" && !worse
	if s.readyAt == 0 {
		why = s.notInTime(why)
	}
	confirmed := ready && s.health.unchecked
	s.health.unchecked = s.health.unchecked && !ready
	s.mu.Unlock()
	if confirmed {
		s.TellHealth()
	}
	active := s.serving()
	if s.noteExcused(failed && judging && active && !ill && s.unitsExcuse(all)) {
		return
	}
	switch {
	case ready && active:
		if !s.checkIsFailing() {
			s.checkFailed.Store(false)
		}
		if !s.isStarting() { // a check can pass before a promotion has ended
			s.noteReady(news)
		}
		s.noteUpEverywhere()
		s.noteWell()
		s.RecordSteps()
	case ready:
		s.noteWell()
	case failed && judging && active && !ill && !s.halted.Load():
		if s.checkFailed.Store(true); onlyNotFound(all) {
			s.failWithoutPage(why)
		} else {
			s.restartOrFail(why, s.onFailureOf(all))
		}
	}
}

// onFailureOf returns the policy for the failed checks. A check's own policy takes precedence.
func (s *Runner) onFailureOf(all map[string]agent.Status) cluster.OnFailure {
	spec := s.Spec()
	policy := spec.OnFailure
	for i := range spec.Checks {
		switch k := &spec.Checks[i]; {
		case all[k.Name].State != agent.StateFailed:
		case k.OnFailure != nil:
			return *k.OnFailure
		case remedy.For(spec, k, remedy.Fault) == remedy.FailOver:
			policy = remedy.OnFailure(spec, k)
		}
	}
	return policy
}

// isStarting reports whether the service is active here, but its processes have not been started yet.
func (s *Runner) isStarting() bool {
	s.mu.Lock()
	up := s.health.up
	s.mu.Unlock()
	return s.serving() && !up && !(s.awaitsChecks() && s.allRunning())
}

// markFailed marks the service as failed because of its checks.
func (s *Runner) markFailed(why, then string) {
	s.mu.Lock()
	s.health.byCheck = true
	s.mu.Unlock()
	s.noteFailure(why, then)
}

// checkHangs reports whether a check has failed because it gets no response.
func (s *Runner) checkHangs() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.checks {
		if c.State == agent.StateFailed && s.showsHang(c) {
			return true
		}
	}
	return false
}

// checkIsFailing reports whether a check that used to pass is failing, but has not reached its limit yet.
func (s *Runner) checkIsFailing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.checks {
		if c.State == agent.StateFailing && c.LastOK != 0 && !s.checkPaused(c.Name) {
			return true
		}
	}
	return false
}

// pastStart says whether the processes have had their time to become ready. Called with mu held.
func (s *Runner) pastStart() bool {
	return s.openedAt != 0 && s.w.Now().Sub(s.startedAt()) >= remedy.StartTimeout(s.Spec())
}

// recoversFromExit reports whether a process that was restarted after an exit still has time to become ready. It requires mu.
func (s *Runner) recoversFromExit() bool {
	return s.health.exitedAt != 0 && s.w.Now().Sub(s.health.exitedAt) < remedy.StartTimeout(s.Spec())
}

// noteWell ends an illness that a check had reported.
func (s *Runner) noteWell() {
	s.mu.Lock()
	ill := s.health.unhealthy != "" && s.health.byCheck
	if ill {
		s.health.unhealthy, s.health.gaveUp, s.health.byCheck, s.health.missingPage = "", "", false, false
	}
	s.mu.Unlock()
	if ill {
		s.TellHealth()
	}
}

// Check is what is known of a check.
type Check struct {
	agent.Status
	Paused bool // by order of an operator: it is not run
}

// Checks tells what is known of the checks that run here, and which are paused.
func (s *Runner) Checks() []Check {
	known := s.lastStandbyChecks()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(known, s.checks)
	var out []Check
	for _, c := range s.Spec().Checks {
		if s.checkPaused(c.Name) {
			out = append(out, Check{agent.Status{Name: c.Name}, true})
		}
	}
	for _, c := range known {
		if !s.checkPaused(c.Name) {
			out = append(out, Check{c, false})
		}
	}
	slices.SortFunc(out, func(a, b Check) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Role is the role in which this node runs the checks.
func (s *Runner) Role() string { return s.role() }

func (s *Runner) role() string {
	if s.serving() {
		return supervise.Active
	}
	return supervise.Standby
}

// wakeChecks begins the checks of a new start at once. They would otherwise wait for the next heartbeat, which would count as outage.
func (s *Runner) wakeChecks() {
	select {
	case s.probeNow <- struct{}{}:
	default:
	}
}

// runChecks runs the checks of a service that this node is to run, in the role that it has.
func (s *Runner) runChecks(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := make(chan struct{})
	go func() {
		defer close(changed)
		select {
		case <-ctx.Done():
		case <-s.rechecks: // the spec has other checks now: they begin anew
			cancel()
		}
	}()
	defer func() { <-changed }()
	checks := s.Spec().Checks
	s.resetStandbyChecks()
	none := len(checks) == 0 && !s.RunsEverywhere()
	if none {
		<-ctx.Done()
		return
	}
	judging := make(chan struct{})
	go func() {
		defer close(judging)
		s.keepJudging(ctx)
	}()
	defer func() { cancel(); <-judging }()
	err := agent.Run(ctx, checks, agent.Deps{Log: s.w.Log, Turn: s.w.Turn, Wake: s.probeNow, Now: s.w.Now, Role: s.role, Life: s.life.Load, Paused: s.checkPaused, Heard: s.Heartbeats(), Group: s.Group, Service: s.Spec,
		Starting: s.isStarting, Env: []string{"HANODE_SERVICE=" + s.Name, "HANODE_NODE=" + s.w.Node}}, func(c agent.Status) {
		if reflect.DeepEqual(checks, s.Spec().Checks) { // a late result of a replaced check must not end a trial
			s.onCheck(c)
		}
	})
	for _, c := range checks {
		s.raiseCheckAlarms(agent.Status{Name: c.Name})
	}
	if err != nil && ctx.Err() == nil {
		s.w.Raise(alarm.Checks, s.Name, err)
		<-ctx.Done() // until the spec has others
		s.w.Clear(alarm.Checks, s.Name)
	}
}

// restartOrFail handles a failed check. It restarts the processes until on_failure allows no more restarts, and then reports the failure.
func (s *Runner) restartOrFail(why string, f cluster.OnFailure) {
	if len(s.Spec().Processes) == 0 || f.Restarts == 0 {
		s.markFailed(why, f.Then)
		return
	}
	now := time.Now()
	s.mu.Lock()
	var late []time.Time
	for _, t := range s.restarts {
		if now.Sub(t) < f.Within {
			late = append(late, t)
		}
	}
	if s.restarted.Load() < s.asked {
		s.mu.Unlock()
		return // one is under way
	}
	n := len(late)
	wait := remedy.Pause(f.Backoff, max(f.BackoffMax, f.Backoff), n, 0) // counted from the last restart
	again := n < f.Restarts
	if again && n > 0 && now.Sub(late[n-1]) < wait {
		s.mu.Unlock()
		return // the next attempt is not due yet; the checks are judged again in a moment
	}
	if again {
		late = append(late, now)
		s.asked = s.restarted.Load() + 1
	}
	s.restarts = late
	s.mu.Unlock()
	if !again {
		s.markFailed(why, f.Then)
		return
	}
	s.AddStep(fmt.Sprintf("restart %d of %d: %s", n+1, f.Restarts, why), "")
	s.RecordSteps()
	s.postOrder(orderRestart{why: why})
}

// forgetRestarts resets the number of restarts that failed checks have used.
func (s *Runner) forgetRestarts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restarts = nil
}

// PauseChecks takes over which checks an operator has paused.
func (s *Runner) PauseChecks(l []state.CheckPause) {
	l = slices.Clone(l)
	s.paused.Store(&l)
}

// checkPaused says whether a check is paused now. A pause ends by itself.
func (s *Runner) checkPaused(name string) bool {
	l := s.paused.Load()
	return l != nil && slices.ContainsFunc(*l, func(p state.CheckPause) bool { return p.Check == name && p.Until > time.Now().UnixMilli() })
}

// unpaused are those of the checks that count.
func (s *Runner) unpaused(checks []cluster.CheckSpec) []cluster.CheckSpec {
	return slices.DeleteFunc(slices.Clone(checks), func(k cluster.CheckSpec) bool { return s.checkPaused(k.Name) })
}
