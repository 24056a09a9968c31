// Package unit runs units of systemd as processes of services, through process 1 itself.
//
// # Why it is correct
//
// Systemd starts and stops the unit, and is trusted with neither the end of it nor with its absence. The unit runs in a slice that is ours (see internal/base/cgroup): the guard holds
// the slice's cgroup.kill before the first lease, and what it kills is dead whether process 1 runs or hangs. Nobody but us brings the unit back: its Restart= is off, and before
// each start, whoever wants it, systemd asks MayStart, which looks at the deadline page. A start that was allowed in the last moment of a lease is killed by the guard, which
// kills again for as long as somebody lives there.
//
// All of this rests on a drop-in, and a file on disk is not a setting in force. The settings are therefore read back from systemd before each start and every few seconds, and the
// unit's cgroup is compared with the slice whenever its state is read. A unit whose settings are not in force is not started, and one that runs outside the slice is stopped.
//
// That a unit has ended is told by the kernel (pidfd), not by systemd.
//
// # What callers must do
//
// Tell systemd of the unit, Take it, and give its slice to the guard before the service can become active. Allow its start only while it is wanted, and Forbid it as soon as it is not.
// Run Keep for as long as the unit is taken, and do not call the service protected while Fault reports something.
package unit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// Limits are the start_timeout and stop_timeout of a process.
type Limits struct{ Start, Stop time.Duration }

// restart is how long a restart may take.
func (l Limits) restart() time.Duration { return l.Stop + l.Start }

// Unit is a unit that we have taken.
type Unit struct {
	Claim
	Group *cgroup.Group // of its slice

	limits   Limits
	guarded  directory // the cgroup of the service's slice, which the guard has open
	evicting lock
	main     atomic.Int64 // the process that it stands and falls with; 0: none is known
	run      string       // which of its runs

	mu          sync.Mutex
	allowed     context.Context // ends with Forbid
	withdraw    context.CancelCauseFunc
	fault       Fault
	repairErr   error           // of the last repair
	watched     bool            // Wait is running
	interrupted cluster.Instant // when a restart or reload by somebody else was last noticed
	excusedAt   cluster.Instant // when the current grace period of the checks began
}

// Main is the pid of the main process; 0: none is known.
func (u *Unit) Main() int { return int(u.main.Load()) }

// Run names its newest run, for LastWords.
func (u *Unit) Run() string { return u.run }

// Start has systemd start the unit, which must be allowed, and returns when that is done, as its Type says: a unit of type notify is ready then.
// A busy systemd is waited for, within the start limit.
func (u *Unit) Start() error {
	u.main.Store(0)
	u.run = ""
	allowed := u.permission()
	ctx, cancel := context.WithTimeoutCause(allowed, u.limits.Start, fmt.Errorf("start_timeout = %v", u.limits.Start))
	defer cancel()
	err := u.start(ctx)
	switch {
	case err != nil && allowed.Err() != nil:
		return ErrForbidden
	case err != nil && ctx.Err() != nil && !errors.As(err, new(Fault)):
		if errors.Is(err, ErrNoAnswer) {
			return fmt.Errorf("%w (waited for %w)", ErrNoAnswer, context.Cause(ctx))
		}
		return fmt.Errorf("systemd did not start the unit in time: %w", context.Cause(ctx))
	}
	return err
}

func (u *Unit) start(ctx context.Context) error {
	if err := u.ensureFenced(ctx); err != nil {
		return err
	}
	j, err := startJob(ctx, u.Unit)
	if err != nil {
		return err
	}
	s, result, err := j.await(ctx, u.isOutside)
	// Somebody's restart has replaced our job, and will start the unit just as well.
	for err == nil && s.Job != 0 && !s.running() && !u.isOutside(s) && result != "done" && result != "failed" {
		s, result, err = job{unit: u.Unit, id: s.Job}.await(ctx, u.isOutside)
	}
	if err != nil {
		return err
	}
	if u.isOutside(s) { // the drop-in was removed since it was verified
		return u.expel(s)
	}
	u.main.Store(int64(s.Main))
	u.run = s.Run
	if !s.running() {
		return fmt.Errorf("systemd could not start the unit: %s", s.why(result))
	}
	return nil
}

// why words an end.
func (s State) why(result string) string {
	switch {
	case s.Load != "loaded":
		return "its load state is " + s.Load
	case s.Signal != 0:
		return "killed by " + unix.SignalName(s.Signal)
	case s.Code != 0:
		return fmt.Sprintf("exited with status %d", s.Code)
	case s.Result != "success" && s.Result != "":
		return s.Result
	case result == "done" || result == "":
		return "it exited immediately"
	}
	return "the result of its start job was " + result
}

// Stop has systemd stop the unit and waits until that is done.
func (u *Unit) Stop(ctx context.Context) error {
	j, err := stopJob(ctx, u.Unit)
	if err != nil {
		return err
	}
	if _, _, err := j.await(ctx, nil); err != nil {
		return fmt.Errorf("systemd did not stop %s in time: %w", u.Unit, err)
	}
	return nil
}

// Terminate asks the main process itself to end, where systemd does not do it.
func (u *Unit) Terminate() error {
	fd, err := unix.PidfdOpen(u.Main(), 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.PidfdSendSignal(fd, unix.SIGTERM, nil, 0)
}
