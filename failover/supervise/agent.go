package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/internal/base/rt"
)

// A process with an OCF agent goes through the same states as any other. One run is the sequence probe, start, monitor..., stop, which one
// goroutine carries out, so two actions never overlap. A failed start or monitor ends the run like the exit of a program.
//
// The start action runs in the cgroup of the process, so that everything it starts is frozen and killed with the service. The other actions run
// in <process>.agent. After Kill, no action runs.

// ErrNotStopped is in the error of Stop or Demote if an agent with a persistent effect could not confirm that it has stopped.
var ErrNotStopped = errors.New("the resource may still be active")

// errMisconfigured marks a failure that would recur on every node.
type errMisconfigured struct{ error }

// Then returns what follows a failed Start, given the then of on_failure. An agent that rejects its configuration is not tried on another node.
func Then(err error, then string) string {
	if then == "failover" && errors.As(err, new(errMisconfigured)) {
		return "stop"
	}
	return then
}

// emptyEvery is how often the cgroup of an agent is checked for processes. When the last one has exited, the monitor runs at once.
const emptyEvery = 250 * time.Millisecond

// agentRun is one run of an agent.
type agentRun struct {
	p        *proc
	resource ocf.Resource
	env      []string
	gen      uint64
	leased   bool     // the start action needs a valid lease
	output   *os.File // nil: nobody reads it

	wanted, alive context.Context // end at a stop, and at a kill
	stop, abort   context.CancelFunc

	hadProcesses bool // just before the last monitor action

	// The goroutine sets these before it reports the end of the run.
	recovery   ocf.Recovery
	notStopped error
}

// launchAgent begins a run. followAgent does the rest.
func (p *proc) launchAgent() (*run, error) {
	a := &agentRun{p: p, resource: ocf.Of(p.s.cfg.Service, &p.spec), env: p.program(nil).Env, gen: p.gen, leased: p.s.page != nil && p.epoch != 0}
	if p.s.cfg.Output != nil {
		read, write, err := os.Pipe()
		if err != nil {
			return nil, fmt.Errorf("cannot create the output pipe: %w", err)
		}
		a.output = write
		p.wg.Go(func() { readLines(read, func(line []byte) { p.s.cfg.Output(p.spec.Name, line) }) })
	}
	a.alive, a.abort = context.WithCancel(context.Background())
	a.wanted, a.stop = context.WithCancel(a.alive)
	return &run{Running: new(launch.Running), agent: a, started: rt.Now(), role: p.role}, nil
}

// followAgent carries out a run, next to the actor. endTurn lets the next process begin.
func (p *proc) followAgent(r *run, endTurn func()) {
	a := r.agent
	defer a.abort()
	defer a.output.Close()
	release := claimResources(p.s.cfg.Service)
	defer ocf.Claim(p.s.cfg.Service, new(p.spec))()
	failure := a.start()
	endTurn()
	if failure == "" && a.wanted.Err() == nil {
		at := rt.Now()
		p.post(func() { p.launched(r, nil, at) })
		failure = a.monitor(r)
	}
	if failure != "" && a.wanted.Err() == nil && !a.killed() {
		p.post(func() { p.agentFailed(r, failure) })
	}
	stopped := a.cleanUp()
	release()
	at := rt.Now()
	p.post(func() {
		if r.failed = cmp.Or(failure, "stopped"); a.notStopped != nil {
			r.failed += "; " + a.notStopped.Error()
		}
		if p.notStopped = a.notStopped; !p.want && stopped != nil && !a.killed() {
			p.killedBy = "killed because " + stopped.Error()
			p.emit(Event{Kind: StopKilled, At: at, Reason: p.killedBy})
		}
		p.exited(r, -1, 0, nil, at)
	})
}

// agentFailed reports a failure before the stop action, which can take as long as stop_timeout.
func (p *proc) agentFailed(r *run, why string) {
	if p.run == r && p.want {
		p.show(func(v *ProcessState) { v.State, v.Status = "stopping", why })
		p.emit(Event{Kind: Failed, At: rt.Now(), Reason: why})
	}
}

// start returns why the resource did not start, or "".
func (a *agentRun) start() (failure string) {
	if a.wanted.Err() != nil {
		return ""
	}
	// A start action succeeds without doing anything if the resource already runs, and it would then run outside the cgroup.
	if !a.probe(a.wanted).Stopped() {
		stop := a.run(a.wanted, ocf.Call{Action: ocf.Stop, Timeout: a.p.stopTimeout()})
		if probe := a.probe(a.wanted); probe.Active() {
			return fmt.Sprintf("%s is already running outside hanode's control and cannot be stopped: %v", a.resource.Agent, ocf.ConfirmStopped(stop, probe))
		}
	}
	for a.leased && !a.p.s.page.MayAct(rt.Now()) {
		select {
		case <-a.wanted.Done():
			return ""
		case <-time.After(leaseRetry):
		}
	}
	start := ocf.Call{Action: ocf.Start, Timeout: a.p.startTimeout(), Cgroup: a.p.group, MemoryMax: a.p.spec.MemoryMax, FilesMax: a.p.spec.FilesMax}
	if res := a.run(a.wanted, start); res.Code != ocf.Success {
		a.recovery = res.Code.Recovery()
		return res.String()
	}
	if res := a.monitorOnce(a.probeTimeout(), cmp.Or(a.p.spec.MonitorEvery, ocf.DefaultInterval)); !res.Running() {
		a.recovery = res.Code.Recovery()
		return fmt.Sprintf("start reported success, but %v", res)
	}
	return ""
}

// monitor runs the recurring monitor. It returns why it failed, or "" when the run is no longer wanted.
func (a *agentRun) monitor(r *run) (failure string) {
	p := a.p
	var meta *ocf.Metadata
	if p.spec.MonitorEvery == 0 || p.spec.MonitorTimeout == 0 {
		var err error
		if meta, err = ocf.Describe(a.wanted, p.spec.OCF, p.s.cfg.Group); err != nil && a.wanted.Err() == nil {
			p.s.log.Warn("cannot read the metadata of an agent; using the default monitor times", "process", p.spec.Name, "error", err)
		}
	}
	every, timeout := meta.MonitorTimes(&p.spec)
	for a.awaitMonitor(every) {
		res := a.monitorOnce(timeout, every)
		if !res.Running() {
			a.recovery = res.Code.Recovery()
			return res.String()
		}
		status := ""
		if res.Code == ocf.Degraded {
			status = res.String()
		}
		p.post(func() {
			if p.run == r && p.want {
				p.show(func(v *ProcessState) { v.Status = status })
			}
		})
	}
	return ""
}

// monitorOnce runs a monitor action. It looks for processes first, because the last one may exit right after the agent has seen it.
func (a *agentRun) monitorOnce(timeout, every time.Duration) ocf.Result {
	a.hadProcesses, _ = a.p.group.Lives()
	return a.run(a.wanted, ocf.Call{Action: ocf.Monitor, Timeout: timeout, Interval: every})
}

// awaitMonitor waits for the interval, or until the last process of the resource has exited. It returns false if the run is no longer wanted.
func (a *agentRun) awaitMonitor(every time.Duration) bool {
	due := time.After(every)
	var look <-chan time.Time
	if lives, _ := a.p.group.Lives(); lives || a.hadProcesses {
		look = time.Tick(emptyEvery)
	}
	for {
		select {
		case <-a.wanted.Done():
			return false
		case <-due:
			return true
		case <-look:
			if lives, err := a.p.group.Lives(); err == nil && !lives {
				return true
			}
		}
	}
}

// cleanUp runs the stop action and returns its error. The actor kills what is left afterwards, which is enough unless the effect is persistent.
func (a *agentRun) cleanUp() error {
	stop := a.run(a.alive, ocf.Call{Action: ocf.Stop, Timeout: a.p.stopTimeout()})
	if class := a.p.spec.AgentClass(); class.Effect == cluster.EffectPersistent {
		if err := ocf.ConfirmStopped(stop, a.probe(a.alive)); err != nil {
			a.notStopped = fmt.Errorf("%w and may have left %s: %w", ErrNotStopped, class.Leaves, err)
		}
	}
	return stop.Err()
}

func (a *agentRun) probeTimeout() time.Duration {
	return cmp.Or(a.p.spec.MonitorTimeout, a.p.startTimeout())
}

func (a *agentRun) probe(ctx context.Context) ocf.Result {
	return a.run(ctx, ocf.Call{Action: ocf.Monitor, Timeout: a.probeTimeout()})
}

func (a *agentRun) killed() bool { return a.p.s.killGen.Load() > a.gen }

// run runs one action, in a cgroup of its own unless the call has one.
func (a *agentRun) run(ctx context.Context, c ocf.Call) ocf.Result {
	if a.killed() { // the actor may not know yet
		a.abort()
	}
	c.Hostname = a.p.s.cfg.Hostname
	if c.Env, c.Output = a.env, io.Discard; a.output != nil {
		c.Output = a.output
	}
	if c.Cgroup == nil && ctx.Err() == nil {
		g, err := a.p.s.cfg.Group.Sub(a.p.spec.Name + ".agent")
		if err != nil {
			return ocf.Result{Agent: a.resource.Agent, Action: c.Action, Code: ocf.NoCode, Failure: fmt.Errorf("could not start: %w", err)}
		}
		defer g.Remove() // fails only if a process of the action did not die, which the result reports
		c.Cgroup = g
	}
	return a.resource.Run(ctx, c)
}

// final returns the decision after a failure that a restart on this node cannot fix.
func (a *agentRun) final(why string) (d decision, final bool) {
	switch {
	case a == nil:
		return d, false
	case a.recovery == ocf.Fatal:
		return decision{Why: why + "; the agent rejects its configuration on every node", Misconfigured: true}, true
	}
	return decision{Why: why}, a.recovery == ocf.Hard || a.notStopped != nil
}

// retryStop begins a run that consists of the stop action only, if the last one failed and no Kill has followed.
func (p *proc) retryStop() {
	if p.run != nil || p.clearing || p.notStopped == nil || p.s.killGen.Load() > p.gen {
		return
	}
	r, err := p.launchAgent()
	if err != nil {
		return // stop reports notStopped again
	}
	p.run = r
	r.agent.stop()
	p.wg.Go(func() { p.followAgent(r, func() {}) })
}

// abortAgent interrupts the current action, and prevents further ones.
func (p *proc) abortAgent() {
	if p.run != nil && p.run.agent != nil {
		p.run.agent.abort()
	}
}
