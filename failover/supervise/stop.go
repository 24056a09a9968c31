package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/rt"
)

// HungGrace is how long a process that is known to hang may take to stop. It lets the parts that still work exit cleanly.
const HungGrace = 250 * time.Millisecond

// StopHung is Stop for an application that has stopped responding. Each process is killed after HungGrace instead of its
// stop_timeout. An OCF agent keeps its full time, because its stop action may have to release more than processes.
func (s *Supervisor) StopHung(ctx context.Context) error {
	s.gen.Add(1)
	return s.reverse(ctx, func(p *proc, done chan error) {
		p.stopWithin(min(HungGrace, p.stopTimeout()), "killed because it was not responding", done)
	})
}

// stop is the actor's part of Supervisor.Stop.
func (p *proc) stop(done chan error) {
	p.stopWithin(p.stopTimeout(), fmt.Sprintf("killed because it did not stop within stop_timeout = %v", p.stopTimeout()), done)
}

// stopWithin asks the process to stop, and kills it after limit with the given reason.
func (p *proc) stopWithin(limit time.Duration, reason string, done chan error) {
	p.unwant("it was stopped before it became ready")
	p.retryStop()
	if p.run == nil && !p.clearing {
		p.show(func(v *ProcessState) { v.State, v.Role = "stopped", "" })
		if p.s.killGen.Load() > p.gen {
			p.notStopped = nil // what a Kill leaves behind is the caller's to remove
		}
		done <- p.notStopped
		return
	}
	p.stopping = append(p.stopping, done)
	if p.run == nil || len(p.stopping) > 1 {
		return // what is left is being killed, or the stop is under way
	}
	p.killedBy = ""
	r := p.run
	p.show(func(v *ProcessState) { v.State = "stopping" })
	if r.agent != nil {
		r.agent.stop() // its actions have their own timeouts
		return
	}
	p.timers.stop = p.after(limit, func() { p.killHung(r, reason) })
	if len(p.spec.Stop) == 0 {
		p.sendStop(r)
		return
	}
	p.stopCommand = true
	p.command("stop", p.spec.Stop, limit, func(err error) { p.stopCommandEnded(r, err) })
}

// stopCommandEnded signals the program if that is still necessary, or continues a start that has waited for the command.
func (p *proc) stopCommandEnded(r *run, err error) {
	p.stopCommand = false
	switch {
	case p.run != r:
		if p.want && p.restartAt != nil && p.timers.restart == nil {
			p.spawn()
		}
	case err != nil:
		p.s.log.Warn("the stop command failed; sending the stop signal instead", "process", p.spec.Name, "error", err)
		p.sendStop(r)
	case p.spec.SignalAfterStop:
		p.sendStop(r)
	}
}

func (p *proc) stopTimeout() time.Duration {
	if p.spec.StopTimeout > 0 {
		return p.spec.StopTimeout
	}
	return 30 * time.Second
}

func (p *proc) sendStop(r *run) {
	if p.run != r {
		return
	}
	if r.unit != nil {
		p.stopUnit(r)
		return
	}
	sig := unix.SIGTERM
	if s := unix.SignalNum("SIG" + p.spec.StopSignal); s != 0 {
		sig = s
	}
	if err := r.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.s.log.Warn("cannot send the stop signal", "process", p.spec.Name, "error", err)
	}
}

// killHung ends a process that hangs: it has not stopped in time.
func (p *proc) killHung(r *run, reason string) {
	if p.run != r || p.want {
		return
	}
	p.killedBy = reason
	p.emit(Event{Kind: StopKilled, Pid: r.Pid, At: rt.Now(), Reason: p.killedBy})
	if err := p.group.Kill(); err != nil {
		p.s.log.Error("cannot kill a process that failed to stop", "process", p.spec.Name, "error", err)
	}
}

// killed is the actor's part of Supervisor.Kill: nothing is wanted any more; the exit comes by itself.
func (p *proc) killed() {
	p.unwant("it was killed before it became ready")
	p.killedBy = "killed"
	p.abortAgent()
	if p.run == nil && !p.clearing {
		p.show(func(v *ProcessState) { v.State, v.Role = "stopped", "" })
	} else {
		p.show(func(v *ProcessState) { v.State = "stopping" })
	}
}

// unwant ends every intention to run the program.
func (p *proc) unwant(why string) {
	p.want, p.failed, p.restartAt = false, false, nil
	p.forbidUnit()
	stopTimer(&p.timers.restart)
	p.answer(&p.starting, errors.New(why))
	p.answer(&p.promoting, errors.New(why))
}

// awaitGone waits until the last program was reaped and its group is empty.
func (p *proc) awaitGone(ctx context.Context) error {
	gone := make(chan bool, 1)
	ok := p.post(func() {
		p.idle = append(p.idle, gone)
		p.tellIdle()
	})
	if !ok {
		return nil
	}
	select {
	case <-gone:
		return nil
	case <-p.quit:
		return nil
	case <-ctx.Done():
		return errors.Join(fmt.Errorf("process %s was killed but has not exited: %w", p.spec.Name, ctx.Err()), p.group.WaitEmpty(ctx))
	}
}
