package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/rt"
)

// signalsEnv asks for role signals, in the env of a spec or as a message of sd_notify.
const signalsEnv = "HANODE_ROLE_SIGNALS"

// promote tells a running standby that it is active. The role was set already.
func (p *proc) promote(done chan error) {
	r := p.run
	p.emit(Event{Kind: Promoted, Pid: r.Pid, At: rt.Now()})
	p.tell(r, signalWait)
	switch {
	case len(p.spec.Promote) > 0:
		p.promoting = append(p.promoting, done)
		p.runPromote(r)
	case r.ready:
		done <- nil
	default:
		p.starting = append(p.starting, done)
	}
}

// runPromote runs the promote command if somebody waits for it and the program is ready for it.
func (p *proc) runPromote(r *run) {
	if len(p.promoting) == 0 || !r.ready {
		return
	}
	waiting := p.promoting
	p.promoting = nil
	timeout := p.spec.StartTimeout
	if timeout <= 0 {
		timeout = time.Minute
	}
	p.command("promote", p.spec.Promote, timeout, func(err error) {
		// With ready = "checks", nothing shows that a new standby accepts commands: its checks may need the promotion.
		starting := p.spec.Ready == "checks" && rt.Now().Sub(r.started) < p.spec.StartTimeout
		if err == nil || !starting || p.run != r || !p.want {
			p.answer(&waiting, err)
			return
		}
		p.promoting = append(p.promoting, waiting...)
		p.retryPromote(r, err)
	})
}

// promoteRetry is the pause before a promote command is repeated.
const promoteRetry = 250 * time.Millisecond

func (p *proc) retryPromote(r *run, last error) {
	p.after(promoteRetry, func() {
		switch {
		case p.run != r:
		case p.role != Active || p.s.killGen.Load() > p.gen:
			p.answer(&p.promoting, last)
		case p.commands > 0: // the cgroup of the last attempt still exists
			p.retryPromote(r, last)
		default:
			p.runPromote(r)
		}
	})
}

// demote is the actor's part of Supervisor.Demote.
func (p *proc) demote(epoch cluster.Epoch, done chan error) {
	stays := p.want && !p.failed && p.spec.Standby == "hot" &&
		(p.role == Standby || p.run == nil || p.run.asked || len(p.spec.Promote) == 0)
	if !stays {
		p.stop(done)
		return
	}
	p.role, p.epoch = Standby, epoch
	p.show(func(v *ProcessState) { v.Role = Standby })
	if p.run != nil {
		p.tell(p.run, signalWait)
	}
	done <- nil
}

// tell sends the signal of the role, once, to a program that asked for it and catches it by now; else it looks again
// later, less and less often.
func (p *proc) tell(r *run, again time.Duration) {
	if p.run != r || !r.asked || r.role == p.role {
		return
	}
	sig := unix.SIGUSR1
	if p.role == Standby {
		sig = unix.SIGUSR2
	}
	if catches(r.Pid, sig) {
		r.role = p.role
		if err := r.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
			p.s.log.Error("cannot notify a process of its role", "process", p.spec.Name, "error", err)
		}
		return
	}
	stopTimer(&p.timers.signal)
	p.timers.signal = p.after(again, func() { p.tell(r, min(2*again, time.Second)) })
}

// catches says whether a process has a handler for sig: a signal without one would end it (proc_pid_status(5), SigCgt).
func catches(pid int, sig syscall.Signal) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return false
	}
	_, rest, ok := strings.Cut(string(b), "\nSigCgt:")
	if !ok {
		return false
	}
	line, _, _ := strings.Cut(rest, "\n")
	mask, err := strconv.ParseUint(strings.TrimSpace(line), 16, 64)
	return err == nil && mask&(1<<(uint(sig)-1)) != 0
}

// command runs the stop or promote command of the spec beside the program, in a group of its own within the service, and
// hands its error to then, in the actor.
func (p *proc) command(what string, argv []string, timeout time.Duration, then func(error)) {
	group, err := p.s.cfg.Group.Sub(p.spec.Name + "." + what)
	if err != nil {
		then(err)
		return
	}
	prog := p.program(argv)
	prog.Cgroup = group
	prog.Files = nil
	name := p.spec.Name
	p.commands++
	p.wg.Go(func() {
		defer p.post(func() { p.commands--; p.tellIdle() })
		ctx, cancel := context.WithTimeoutCause(context.Background(), timeout, fmt.Errorf("the %s command took longer than %v", what, timeout))
		defer cancel()
		res, err := launch.Run(ctx, prog)
		if err == nil && res.Code != 0 {
			err = fmt.Errorf("the %s command %s exited with status %d", what, argv[0], res.Code)
			if output := launch.Line(res.Output, 256); output != "" {
				err = fmt.Errorf("%w: %s", err, output)
			}
		}
		if p.s.cfg.Output != nil {
			for line := range strings.Lines(string(res.Output)) {
				p.s.cfg.Output(name, []byte(strings.TrimRight(line, "\n")))
			}
		}
		p.post(func() { then(err) })
		wait, cancelWait := context.WithTimeout(context.Background(), killWait)
		defer cancelWait()
		if err := errors.Join(group.WaitEmpty(wait), group.Remove()); err != nil {
			p.s.log.Warn("cannot remove the cgroup of a command", "process", name, "error", err)
		}
	})
}

// program is what every start of this process has in common.
func (p *proc) program(argv []string) launch.Program {
	prog := programOf(&p.spec, argv, p.fileEnv, p.s.cfg.Env, []string{
		"HANODE_SERVICE=" + p.s.cfg.Service,
		"HANODE_PROCESS=" + p.spec.Name,
		"HANODE_ROLE=" + p.role,
		"HANODE_EPOCH=" + strconv.FormatUint(uint64(p.epoch), 10),
	})
	prog.Cgroup, prog.Hostname = p.group, p.s.cfg.Hostname
	return prog
}

// launch starts the program itself.
func (p *proc) launch() (*run, error) {
	if p.unit != nil {
		return p.launchUnit()
	}
	if p.spec.OCF != "" {
		return p.launchAgent()
	}
	if err := p.furnish(); err != nil {
		return nil, err
	}
	prog := p.program(p.spec.Start)
	prog.MemoryMax = p.spec.MemoryMax
	r := &run{role: p.role, asked: p.spec.Env[signalsEnv] == "1"}
	if p.s.cfg.Page != nil {
		prog.Files = []*os.File{p.s.cfg.Page}
		prog.Env = append(prog.Env, "HANODE_PAGE_FD=3")
	}
	if p.spec.Ready == "notify" || p.spec.Standby == "hot" {
		sock, err := listenNotify()
		if err != nil {
			return nil, err
		}
		r.notify = sock
		prog.Env = append(prog.Env, "NOTIFY_SOCKET="+sock.name)
	}
	var write *os.File
	if p.s.cfg.Output != nil {
		read, w, err := os.Pipe()
		if err != nil {
			r.closeIO()
			return nil, fmt.Errorf("cannot create the output pipe: %w", err)
		}
		r.output, write = read, w
		prog.Stdout, prog.Stderr = w, w
	}
	prog.Env = lastOfEach(prog.Env)
	running, err := launch.Start(prog)
	r.started = rt.Now()
	if write != nil {
		write.Close()
	}
	if err != nil {
		r.closeIO()
		if r.output != nil {
			r.output.Close()
		}
		return nil, err
	}
	r.Running = running
	if r.output != nil {
		r.words = NewWords()
		p.wg.Go(func() {
			defer r.words.End()
			readLines(r.output, func(line []byte) {
				r.words.Note(line)
				p.s.cfg.Output(p.spec.Name, line)
			})
		})
	}
	if r.notify != nil {
		p.wg.Go(func() { p.readNotify(r) })
	}
	return r, nil
}

// closeIO is called when nobody of the run lives any more: what is in the pipe is still read, for a moment.
func (r *run) closeIO() {
	if r.output != nil {
		r.output.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
	}
	if r.notify != nil {
		r.notify.close()
	}
}

// lastOfEach keeps one value per name, the last one.
func lastOfEach(env []string) []string { return (&exec.Cmd{Env: env}).Environ() }
