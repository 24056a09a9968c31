package unit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/rt"
)

// End is how a unit has ended.
type End struct {
	Code   int // exit status; -1: unknown, or ended by a signal
	Signal syscall.Signal
	Hint   string // what else is known; "": nothing
	Reason string // replaces all of the above if hanode itself has given the unit up
}

// lookAlive is how often a unit without a main process is checked for processes.
const lookAlive = 200 * time.Millisecond

// settle is how long systemd has to say what has become of a unit that has no process left. Tests shorten it.
var settle = 5 * time.Second

// Wait returns when the unit, which Start has started, has ended. A restart by somebody else (systemctl restart, a package upgrade) is not an end if it
// completes within the stop and start limits. Wait calls down when it finds the main process gone and a job in progress, and up when the unit runs again.
func (u *Unit) Wait(down func(), up func(pid int)) End {
	u.setWatched(true)
	defer u.setWatched(false)
	for {
		u.awaitEnd()
		end, again := u.outcome(down)
		if !again {
			return end
		}
		u.noteInterruption()
		up(u.Main())
	}
}

// awaitEnd waits until the main process has ended, or all that runs where none is known.
func (u *Unit) awaitEnd() {
	if pid := u.Main(); pid != 0 && awaitPid(pid) == nil {
		return
	}
	for {
		if lives, err := u.Group.Lives(); err != nil || !lives {
			return
		}
		time.Sleep(lookAlive)
	}
}

// awaitPid waits for the end of a process that is nobody's child here.
func awaitPid(pid int) error {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), "pidfd")
	defer f.Close()
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) bool { // the runtime comes back when it can be read: at the end of the process
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, 0)
		return n > 0 || err != nil && !errors.Is(err, unix.EINTR)
	})
}

// outcome asks systemd how the unit has ended, or whether somebody has started it again.
func (u *Unit) outcome(down func()) (end End, again bool) {
	ctx, cancel := context.WithTimeout(context.Background(), u.limits.restart())
	defer cancel()
	allowed := u.permission()
	ordered := false       // somebody has asked systemd to stop or restart it
	progress := time.Now() // when there was last a reason to wait
	for pace := new(backoff); ; {
		s, err := Look(ctx, u.Unit)
		lives, _ := u.Group.Lives()
		switch {
		case err != nil:
		case u.isOutside(s):
			return End{Code: -1, Reason: u.expel(s).Error()}, false
		case s.running() && (s.Main != 0 && s.Main != u.Main() || s.Main == 0 && lives):
			u.main.Store(int64(s.Main))
			u.run = s.Run
			return end, true
		case s.running() && s.Main != 0: // systemd has not noticed the exit yet
		case s.Job != 0 || allowed.Err() == nil && s.Result == "success" && daemonIsStopping(ctx):
			// In the second case systemd has stopped the unit ahead of the daemon, which is about to hand the service over.
			if !ordered && allowed.Err() == nil {
				u.noteInterruption()
				down()
			}
			ordered = true
		default:
			end = End{Code: s.Code, Signal: s.Signal}
			if ordered || s.Result == "success" {
				end.Hint = fmt.Sprintf("if it was stopped with systemctl stop %s, use hanode service stop %s instead to keep it stopped", strings.TrimSuffix(u.Unit, ".service"), u.Service)
			}
			return end, false
		}
		waiting := lives || ordered && allowed.Err() == nil
		if waiting {
			progress = time.Now()
		}
		if (waiting || time.Since(progress) < settle) && pace.wait(ctx) {
			continue
		}
		if ordered && ctx.Err() != nil {
			return End{Code: -1, Reason: fmt.Sprintf("systemd did not restart it within stop_timeout + start_timeout = %v", u.limits.restart())}, false
		}
		return End{Code: -1, Hint: "systemd did not report an exit status"}, false
	}
}

func (u *Unit) setWatched(watched bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.watched, u.interrupted, u.excusedAt = watched, 0, 0
}

func (u *Unit) noteInterruption() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.interrupted = rt.Now()
}

// excuseTime bounds the question of Excuses, which delays the reaction to a failed check.
const excuseTime = 500 * time.Millisecond

// Excuses reports whether a restart or reload by somebody else explains why a check has been failing since its last success at lastOK.
// The grace period lasts as long as a restart may take. Further restarts do not extend it until the check has succeeded again.
func (u *Unit) Excuses(lastOK cluster.Instant) bool {
	u.mu.Lock()
	watched, known := u.watched && u.allowed.Err() == nil, max(u.interrupted, u.excusedAt) > lastOK
	u.mu.Unlock()
	if !watched {
		return false
	}
	if !known { // Wait knows nothing of a reload, or of a restart whose old process is still stopping
		ctx, cancel := context.WithTimeout(context.Background(), excuseTime)
		defer cancel()
		if s, err := Look(ctx, u.Unit); err != nil || s.Job == 0 && !s.reloading() {
			return false
		}
		u.noteInterruption()
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.excusedAt <= lastOK {
		u.excusedAt = u.interrupted
	}
	return rt.Now().Sub(u.excusedAt) < u.limits.restart()
}
