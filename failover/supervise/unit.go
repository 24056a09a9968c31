package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
)

// A process that is a unit of systemd goes through the same states as a program of ours. Package unit starts, stops and watches it; its slice is what is frozen and killed.

// systemdUnit is what the supervisor uses of a *unit.Unit.
type systemdUnit interface {
	Allow(page string) error
	Forbid() error
	Start() error
	Wait(down func(), up func(pid int)) unit.End
	Stop(context.Context) error
	Terminate() error
	Main() int
	Run() string
	Keep(context.Context, *slog.Logger)
	Fault() unit.Fault
	Excuses(lastOK cluster.Instant) bool
}

// Tests replace these.
var (
	unitsUsable = unit.Usable
	claimUnits  = unit.Tell
	takeUnit    = unit.Take
	openSlice   = cgroup.Slice
)

// takeTime bounds how long systemd may take to make a unit ours.
const takeTime = 10 * time.Second

// TellSystemd tells systemd which units belong to the services of this node, and how it is to run them. It comes before New for one of them.
func TellSystemd(ctx context.Context, node *cgroup.Root, services []cluster.ServiceSpec) error {
	self, err := programPath()
	if err != nil {
		return err
	}
	g, err := node.Self()
	if err != nil {
		return err
	}
	var claims []unit.Claim
	for i := range services {
		for _, p := range services[i].Processes {
			if p.Systemd != "" {
				claims = append(claims, unit.Claim{Unit: p.Systemd, Service: services[i].Name, Slice: g.SliceName(services[i].Name, p.Name), Self: self})
			}
		}
	}
	return claimUnits(ctx, g.SliceName(), claims)
}

// takeUnits makes the units of the service ours.
func (s *Supervisor) takeUnits() error {
	if !HasUnits(s.cfg.Specs) {
		return nil
	}
	self, err := programPath()
	if err != nil {
		return err
	}
	for _, p := range s.procs {
		if p.spec.Systemd == "" {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), takeTime)
		defer cancel()
		u, err := takeUnit(ctx, unit.Claim{Unit: p.spec.Systemd, Service: s.cfg.Service, Slice: s.cfg.Group.SliceName(p.spec.Name), Self: self},
			unit.Limits{Start: p.startTimeout(), Stop: p.stopTimeout()})
		if err != nil {
			return fmt.Errorf("process %s: %w", p.spec.Name, err)
		}
		p.unit, p.group = u, u.Group
	}
	g, err := openSlice(s.cfg.Group.SliceName())
	s.units = g
	return err
}

// programPath is where our own program lies, or a newer one: systemd is to run it long after a package has replaced ours.
func programPath() (string, error) {
	path, err := os.Readlink("/proc/self/exe")
	return strings.TrimSuffix(path, " (deleted)"), err
}

// HasUnits says whether systemd runs one of these processes.
func HasUnits(specs []cluster.ProcessSpec) bool {
	for i := range specs {
		if specs[i].Systemd != "" {
			return true
		}
	}
	return false
}

// Units is the group of what systemd runs of the service, for the guard; nil: there is none.
func (s *Supervisor) Units() *cgroup.Group { return s.units }

// eachGroup does something to everything that runs of the service.
func (s *Supervisor) eachGroup(f func(*cgroup.Group) error) error {
	err := f(s.cfg.Group)
	if s.units != nil {
		err = errors.Join(err, f(s.units))
	}
	return err
}

func (s *Supervisor) killGroups() error { return s.eachGroup((*cgroup.Group).Kill) }
func (s *Supervisor) thaw() error       { return s.eachGroup((*cgroup.Group).Thaw) }
func (s *Supervisor) waitEmpty(ctx context.Context) error {
	return s.eachGroup(func(g *cgroup.Group) error { return g.WaitEmpty(ctx) })
}

// launchUnit begins a run of the unit; followUnit does the rest. Whoever stops the process later takes the permission back, before or after systemd has started it.
func (p *proc) launchUnit() (*run, error) {
	page := ""
	if p.s.cfg.Page != nil && p.epoch != 0 { // epoch 0: it runs everywhere, without a lease
		page = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), p.s.cfg.Page.Fd())
	}
	if err := p.unit.Allow(page); err != nil {
		return nil, fmt.Errorf("cannot permit %s to start: %w", p.spec.Systemd, err)
	}
	return &run{Running: new(launch.Running), unit: p.unit, started: rt.Now(), role: p.role, words: NewWords()}, nil
}

// followUnit is the life of a run, beside the actor.
func (p *proc) followUnit(r *run, end func()) {
	err := r.unit.Start()
	end()
	pid, at := r.unit.Main(), rt.Now()
	p.post(func() {
		r.Pid = pid
		if err != nil {
			r.failed = err.Error() // trying again may help: it is for on_failure to say
			return
		}
		p.show(func(v *ProcessState) { v.PID = pid })
		p.launched(r, nil, at)
	})
	over := unit.End{Code: -1}
	if err == nil || errors.Is(err, unit.ErrForbidden) {
		over = r.unit.Wait(func() { p.post(p.unitInterrupted) }, func(pid int) { p.post(func() { p.unitResumed(r, pid) }) })
	}
	ended, id := rt.Now(), r.unit.Run()
	p.wg.Go(func() { // while its end is dealt with
		defer r.words.End()
		if line := unit.LastWords(id); line != "" {
			r.words.Note([]byte(line))
		}
	})
	p.post(func() {
		r.hint, r.failed = over.Hint, cmp.Or(r.failed, over.Reason)
		p.show(func(v *ProcessState) { v.Interrupted = false })
		p.exited(r, over.Code, over.Signal, nil, ended)
	})
}

// unitInterrupted notes that systemd is restarting or stopping the unit at somebody else's request.
func (p *proc) unitInterrupted() {
	if p.want {
		p.show(func(v *ProcessState) {
			v.State, v.PID, v.Since, v.Status, v.Interrupted = "restarting", 0, rt.Now(), "waiting for a systemd job that hanode did not request", true
		})
	}
}

// unitResumed notes that the unit has a new main process.
func (p *proc) unitResumed(r *run, pid int) {
	r.Pid = pid
	if p.want {
		p.s.log.Info("a unit was restarted outside hanode", "process", p.spec.Name, "unit", p.spec.Systemd)
		p.show(func(v *ProcessState) {
			v.State, v.PID, v.Since, v.Status, v.Interrupted = "running", pid, rt.Now(), "", false
		})
	}
}

func (p *proc) startTimeout() time.Duration {
	if p.spec.StartTimeout > 0 {
		return p.spec.StartTimeout
	}
	return time.Minute
}

// stopUnit has systemd stop the unit. If that takes too long, killHung follows.
func (p *proc) stopUnit(r *run) {
	p.wg.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), p.stopTimeout())
		defer cancel()
		if err := r.unit.Stop(ctx); err != nil {
			p.s.log.Warn("systemd did not stop a unit; signaling its main process directly", "process", p.spec.Name, "error", errors.Join(err, r.unit.Terminate()))
		}
	})
}

// forbidUnit has systemd refuse to start the unit, whoever wants it.
func (p *proc) forbidUnit() {
	if p.unit == nil {
		return
	}
	if err := p.unit.Forbid(); err != nil {
		p.s.log.Error("cannot prevent a unit from being started", "process", p.spec.Name, "error", err)
	}
}

// killLeft kills what a program has left behind. The cgroup of a unit is left alone where nobody lives: one that was ever killed can get no new-born members.
func (p *proc) killLeft() error {
	if p.unit != nil {
		if lives, err := p.group.Lives(); err != nil || !lives {
			return err
		}
	}
	return p.group.Kill()
}

// keepUnit verifies and repairs the fence of the unit for as long as the supervisor runs.
func (p *proc) keepUnit() {
	ctx, cancel := context.WithCancel(context.Background())
	p.endKeep = cancel
	p.wg.Go(func() { p.unit.Keep(ctx, p.s.log.With("process", p.spec.Name)) })
}

// UnitFaults returns the last verification result of each unit by its name. It does not block.
func (s *Supervisor) UnitFaults() map[string]unit.Fault {
	if s.units == nil {
		return nil
	}
	out := map[string]unit.Fault{}
	for _, p := range s.procs {
		if p.unit != nil {
			out[p.spec.Systemd] = p.unit.Fault()
		}
	}
	return out
}

// Excuses reports whether somebody else's restart or reload of a unit explains why a check has been failing since lastOK. It may ask systemd.
func (s *Supervisor) Excuses(lastOK cluster.Instant) bool {
	return slices.ContainsFunc(s.procs, func(p *proc) bool { return p.unit != nil && p.unit.Excuses(lastOK) })
}
