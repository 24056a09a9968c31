package service

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/failover/supervise"
)

// noteFall notes that something of the service has ended and is about to be started again.
func (s *Runner) noteFall(cause string) {
	s.mu.Lock()
	s.outage.fall(cause, s.w.Now(), s.wasReady())
	s.health.up = false
	s.health.unchecked = s.serving() && !s.RunsEverywhere() && len(s.Spec().Checks) > 0
	if s.awaitsChecks() || s.health.unchecked { // their results are about the process that has ended
		s.life.Add(1)
		s.checks, s.health.exitedAt = nil, s.w.Now()
	}
	s.mu.Unlock()
	s.TellHealth()
}

// Tend looks at what has become of the service: whether it is up again, has used up its time to start, or has proved that it runs.
func (s *Runner) Tend(now cluster.Instant) {
	if s.tendUnits() {
		s.TellHealth()
	}
	if s.Needs.takeDoubtsChanged() {
		s.TellHealth()
	}
	if s.moving.Load() || s.halted.Load() && s.serving() { // a hot standby runs again after it was halted for a move
		return
	}
	s.retryStandby()
	// The core does not pass on a start that arrives while this node is still releasing the service.
	if s.dormant.Load() && !s.w.IsStopped(s.No) && s.dormant.Swap(false) {
		s.postOrder(orderStandby{})
	}
	starting, running := s.starting.Load(), s.allRunning()
	runs := !starting && !s.opening.Load() && running && len(s.procs.Processes()) > 0 && !s.awaitsChecks()
	s.mu.Lock()
	change := runs && !s.health.up && s.outage.fell != 0 && s.health.unhealthy == ""
	if change { // what had ended runs again
		s.health.up, s.outage.rose = true, now
	}
	o := &s.outage
	if !s.hasServed && s.isUp() && (len(s.Spec().Checks) > 0 || o.proven(now, s.readyAt)) {
		s.hasServed, change = true, true
	}
	unchecked := s.health.unchecked && s.readyAt != 0 && len(s.Spec().Checks) > 0
	change = o.look(now, s.wasReady(), s.health.up && !unchecked && s.health.unhealthy == "") || change
	finishing := starting && running && !s.checksHaveFailed()
	if s.serving() && !finishing && o.why == "" && s.readyAt == 0 && s.pastStart() && now.Sub(s.startedAt()) >= provesItself {
		o.begin(s.notInTime(""), now)
		change = true
	}
	s.mu.Unlock()
	if change {
		s.TellHealth()
	}
}

// wasReady is when the service became ready. What runs on a standby is so when it runs. Called with mu held.
func (s *Runner) wasReady() cluster.Instant {
	if s.serving() {
		return s.readyAt
	}
	return 1
}

// notInTime says that the service has not become ready within the time that its processes have for it. why: what its checks say. Called with mu held.
func (s *Runner) notInTime(why string) string {
	most := remedy.StartTimeout(s.Spec())
	why = cmp.Or(why, s.unsuccessfulCheck())
	text := "it did not become ready"
	if most > 0 {
		text = fmt.Sprintf("it did not become ready within start_timeout = %s", most)
	}
	if why != "" {
		text += ": " + why
	}
	return text
}

// checksHaveFailed applies the service's healthy rule to the checks of its programs. It requires mu.
func (s *Runner) checksHaveFailed() bool {
	_, failed, _ := s.judgePrograms(maps.Clone(s.checks))
	return failed
}

// unsuccessfulCheck describes a check whose last result is not a success, or returns "". It requires mu.
func (s *Runner) unsuccessfulCheck() string {
	for _, c := range s.checks {
		if c.State != agent.StateOK {
			return "check " + c.Name + ": " + c.Output
		}
	}
	return ""
}

// WhyDown is why a service that is active here does not serve; "": it does, as far as this node knows.
func (s *Runner) WhyDown() string {
	s.mu.Lock()
	why := cmp.Or(s.health.unhealthy, s.outage.why)
	s.mu.Unlock()
	if cut, all := s.Needs.CutOff(s.w.Now()); all {
		why = cmp.Or(why, cut)
	}
	return why
}

// Recovering reports whether a failed service is ready again, but has not stayed ready for long enough to end its outage.
// Without checks, even a program that exits immediately is ready for a moment, so the first second does not count.
func (s *Runner) Recovering() bool {
	now := s.w.Now()
	_, isolated := s.Needs.CutOff(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	return !isolated && s.outage.why != "" && s.isUp() && (len(s.Spec().Checks) > 0 || now.Sub(max(s.readyAt, s.outage.rose)) >= time.Second)
}

// WhyUnwell is why the service does not run here as it should; "": it does.
func (s *Runner) WhyUnwell() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.health.unhealthy
}

// IsSettled says whether a start of the processes has ended, well or not.
func (s *Runner) IsSettled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.health.up || s.health.unhealthy != ""
}

// RestartsDone counts the orders to restart that were carried out, well or not.
func (s *Runner) RestartsDone() uint64 { return s.restarted.Load() }

// Processes tells of each process of the service.
func (s *Runner) Processes() []supervise.ProcessState { return s.procs.Processes() }

type healthState struct {
	up        bool // the processes of the present role run
	unhealthy string
	unchecked bool // a process was restarted, and the checks have not passed since
	byCheck   bool
	gaveUp    string
	then      string

	missingPage bool // byCheck, and the processes work otherwise; see remedy.WithoutPage

	exitedAt cluster.Instant // when a process last exited; 0 once the checks have passed again

	interrupted bool // systemd is restarting one of its units at somebody else's request
	excused     bool // its checks fail during or after such a restart
}

// noteUp notes that the processes of the present role run.
func (s *Runner) noteUp() {
	s.mu.Lock()
	if !s.health.up && !s.awaitsChecks() {
		s.health.up, s.outage.rose = true, s.w.Now()
	}
	s.mu.Unlock()
	s.TellHealth()
}

// noteFailure notes that the service cannot run here.
func (s *Runner) noteFailure(why, then string) { s.noteFailureAs(s.role(), why, then) }

// noteFailureAs does so if it has the same role still: what ended with a tenure does not make the standby unwell.
func (s *Runner) noteFailureAs(role, why, then string) { s.recordFailure(role, why, then, false) }

func (s *Runner) recordFailure(role, why, then string, missingPage bool) {
	if strings.Contains(why, "Permission denied") { // a confined program cannot say more
		why += " (hanode verify " + s.Name + " also shows denials by SELinux or AppArmor)"
	}
	s.mu.Lock()
	if role != s.role() {
		s.mu.Unlock()
		return
	}
	s.health.unhealthy, s.health.gaveUp, s.health.then, s.gaveUpAt = why, why, then, time.Now()
	s.health.missingPage, s.health.byCheck = missingPage, s.health.byCheck || missingPage
	if s.serving() {
		s.outage.begin(why, s.w.Now())
		s.outage.failsOver, s.outage.spec = then == "failover", s.Spec()
	}
	s.mu.Unlock()
	s.Needs.lookAtOnce()
	s.w.Log.Warn("the service has failed on this node", "service", s.Name, "why", why)
	s.AddStep(why, "")
	s.TellHealth()
}

// TellHealth passes the health on to the core.
func (s *Runner) TellHealth() {
	s.telling.Lock() // what is told last is what was true last
	defer s.telling.Unlock()
	s.mu.Lock()
	if s.RunsEverywhere() && s.health.then == "failover" {
		s.health.then = "ignore" // there is nobody to take it over
	}
	// A standby is ready when its processes run and nothing is missing that a takeover needs; the active when its checks have succeeded, too: until then it is starting.
	active, now := s.active.Load(), s.w.Now()
	h := decide.Health{Service: s.No, Unhealthy: s.health.unhealthy != "" || s.outage.why != "", GaveUp: s.health.gaveUp, Then: s.health.then, Standby: !active}
	switch cut, all := s.Needs.CutOff(now); {
	case s.RunsEverywhere(): // the services that require it are placed by this
		h.Unhealthy = h.Unhealthy || s.Needs.networkVerdict().unfit != ""
	case active:
		h.Leave, h.Unhealthy = cmp.Or(cut, s.Needs.noRoom(now), s.Needs.networkVerdict().leave), h.Unhealthy || all
		if h.Outdated = s.Needs.Outdated(); s.outage.failsOver && !s.isUp() {
			h.Retrying = s.outage.why
		}
		h.StartFailed, h.Served, h.MissingPage = s.failedStart(), s.hasServed, s.health.missingPage
		h.Up, h.NoClients, h.PingFails = s.isUp(), all, s.Needs.networkVerdict().unfit != ""
	default:
		h.PingFails = !h.Unhealthy && s.Needs.onlyPingFails(now)
		h.Unhealthy = h.Unhealthy || s.Needs.ForTakeover(now) != ""
	}
	h.FenceDoubt = !s.RunsEverywhere() && len(s.Needs.Doubts()) > 0
	h.Ready = s.health.up && !h.Unhealthy && !s.isRestarting() && !s.cycling.Load() && (!active || s.readyAt != 0) && (active || !s.Needs.awaitsChecks())
	h.Ready = h.Ready && !(active && s.health.unchecked && len(s.Spec().Checks) > 0)
	if active {
		s.Needs.noteActive(s.Spec(), h.Ready)
	}
	h.Unverified, h.VerifyFailed = s.Unverified(), s.Needs.failedVerification()
	h.CheckFailed = active && !h.Ready && s.checkFailed.Load()
	s.mu.Unlock()
	s.w.Step(h)
}

// isUp reports whether the active service is ready now, however briefly. It requires mu.
func (s *Runner) isUp() bool {
	return s.readyAt != 0 && s.health.up && !s.health.unchecked && s.health.unhealthy == ""
}

// failedStart returns the failure of a service that has not worked in this tenure, if any. It requires mu.
func (s *Runner) failedStart() decide.FailedStart {
	failedOnce := s.readyAt != 0 && s.outage.shaky == 0 // without checks, only a repeated exit shows that the start is the cause
	if s.hasServed || s.isUp() || failedOnce || s.outage.why == "" {
		return decide.FailedStart{}
	}
	return decide.FailedStart{Spec: cmp.Or(s.outage.spec, s.Spec()), Why: s.outage.why}
}

// lastWords is what a process said last, as the end of a sentence. Whoever was killed had no last words to say: his failover does not wait for them.
func lastWords(e *supervise.Event) string {
	wait := wordsWait
	if e.Killed {
		wait = 0
	}
	if text := e.Words.Last(wait); text != "" {
		return "; last output: " + text
	}
	return ""
}

// wordsWait is for how long a program that has ended is listened to at most. What it leaves behind is killed at once, and so the end of its output comes within milliseconds.
const wordsWait = time.Second

// onProcess takes what the supervisor reports. It runs on the supervisor's own goroutine.
func (s *Runner) onProcess(e supervise.Event) {
	log := s.w.Log.With("service", s.Name, "process", e.Process)
	if (e.Kind == supervise.Exited || e.Kind == supervise.Failed) && s.serving() && s.checkIsFailing() {
		s.checkFailed.Store(true) // the failure began before the exit, so a standby may have noticed it first
	}
	switch e.Kind {
	case supervise.GaveUp:
		if e.Role != s.role() {
			// It was killed at the end of a tenure, or ended with it: what runs in the new role is not ill because of that.
			log.Info("a process of the previous role exited", "role", e.Role, "why", e.Reason)
			return
		}
		log.Warn("a process will not be restarted", "why", e.Reason, "then", e.Then)
		s.mu.Lock()
		s.health.byCheck = false // a check that passes again does not bring the process back
		s.mu.Unlock()
		s.noteFailureAs(e.Role, fmt.Sprintf("process %s: %s%s", e.Process, e.Reason, lastWords(&e)), e.Then)
	case supervise.Exited, supervise.Restarting, supervise.StopKilled, supervise.Failed:
		if (e.Kind == supervise.Restarting || e.Kind == supervise.Failed) && e.Role == s.role() {
			s.noteFall(fmt.Sprintf("process %s: %s%s", e.Process, e.Reason, lastWords(&e)))
		}
		if e.Kind == supervise.Restarting && e.Role == s.role() && s.w.Event != nil {
			s.w.Event(state.Event{Kind: "process-restarted", Object: s.Name, Severity: "warn",
				Text: fmt.Sprintf("process %s of %s is being restarted on %s: %s", e.Process, s.Name, s.w.Node, e.Reason)})
		}
		if e.Kind == supervise.StopKilled && s.w.Event != nil {
			s.w.Event(state.Event{Kind: "process-killed", Object: s.Name, Severity: "warn",
				Text: fmt.Sprintf("process %s of %s did not stop gracefully on %s: %s", e.Process, s.Name, s.w.Node, e.Reason)})
		}
		if e.Kind == supervise.Restarting && e.Role == supervise.Active {
			s.reportRestart("process " + e.Process + ": " + e.Reason)
		}
		if e.Pid != 0 { // an OCF agent has no main process
			log = log.With("pid", e.Pid, "code", e.Code, "signal", e.Signal.String())
		}
		log.Info("process "+e.Kind.String(), "why", e.Reason)
	case supervise.Ready, supervise.Started:
		log.Debug("process "+e.Kind.String(), "pid", e.Pid)
	}
}

func (s *Runner) reportRestart(why string) {
	if s.active.Load() && s.w.Restarting != nil {
		s.w.Restarting(s.Spec(), why)
	}
}

// outage is a service that this node holds and that does not run, has not become ready in its time, or ends again and again. It lasts over the restarts that are
// tried, until the service has been ready for a while: one that ends each second is down, and not active by turns. It has no clock.
type outage struct {
	why   string
	fell  cluster.Instant // when something of it ended last
	rose  cluster.Instant // when that ran again
	shaky cluster.Instant // the first end since it proved itself; 0: none
	cause string          // of the newest end

	failsOver bool                 // on_failure has called for a failover
	spec      *cluster.ServiceSpec // with which it was last given up
}

const (
	// provesItself is for how long a service that was down must have been ready to be called active. An operator's order begins anew.
	provesItself = 5 * time.Second
	// shakyLasts is for how long a service may end and be started again until it is down: its clients cannot rely on it.
	shakyLasts = 5 * time.Second
)

// begin notes why the service is down: the newest cause.
func (o *outage) begin(why string, now cluster.Instant) {
	o.why, o.fell = why, now
}

// proven says whether the service has been ready for a while, at a stretch, if it is so now.
func (o *outage) proven(now, readyAt cluster.Instant) bool {
	return readyAt != 0 && now.Sub(max(readyAt, o.fell, o.rose)) >= provesItself
}

// fall notes that something of the service has ended, and is to be started again.
func (o *outage) fall(cause string, now, readyAt cluster.Instant) {
	if o.shaky == 0 || o.proven(now, readyAt) {
		o.shaky = now
	}
	o.fell, o.cause = now, cause
	if o.why != "" || now.Sub(o.shaky) >= shakyLasts {
		o.begin(cause, now)
	}
}

// look says whether the passing of time has changed anything. up: all of it runs, and nothing is known against it.
func (o *outage) look(now, readyAt cluster.Instant, up bool) (change bool) {
	switch {
	case up && o.proven(now, readyAt):
		change = o.why != ""
		*o = outage{}
	case o.why == "" && o.shaky != 0 && now.Sub(o.shaky) >= shakyLasts && !(up && readyAt != 0):
		o.begin(o.cause, now)
		change = true
	}
	return change
}
