package unit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

// Tests replace these.
var (
	socket  = "/run/systemd/private"
	connect = dbus.NewSystemdConnectionContext
	// answerTime bounds one request to process 1. If it hangs, it must not delay the stop of a service.
	answerTime = 5 * time.Second
)

// ErrNoAnswer reports that process 1 is busy, hangs or is executing itself again. It says nothing about a unit.
var ErrNoAnswer = errors.New("systemd (PID 1) is not responding")

// seen is set once the socket has been found. It is absent for a moment during systemctl daemon-reexec.
var seen atomic.Bool

// Usable says why units cannot be run here; nil: they can.
func Usable() error {
	if seen.Load() {
		return nil
	}
	switch _, err := os.Stat(socket); {
	case err != nil:
		return errors.New("this machine was not booted with systemd")
	case os.Geteuid() != 0:
		return errors.New("the daemon must run as root to control systemd units")
	}
	seen.Store(true)
	return nil
}

// lock is a mutex that a caller can stop waiting for.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) acquire(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l lock) release() { <-l }

// systemd is the connection to process 1, which all units share. It needs no message bus.
var systemd = bus{mu: newLock()}

type bus struct {
	mu   lock
	conn *dbus.Conn
	end  context.CancelFunc // of conn
}

// get returns the connection, a new one if the last one has broken.
func (b *bus) get(ctx context.Context) (*dbus.Conn, error) {
	if err := b.mu.acquire(ctx); err != nil {
		return nil, err
	}
	defer b.mu.release()
	if b.conn != nil && b.conn.Connected() {
		return b.conn, nil
	}
	// The context lives as long as the connection, and ends it where process 1 does not answer.
	life, end := context.WithCancel(context.Background())
	type result struct {
		conn *dbus.Conn
		err  error
	}
	made, dial := make(chan result, 1), connect
	go func() {
		c, err := dial(life)
		made <- result{c, err}
	}()
	select {
	case r := <-made:
		if r.err != nil {
			end()
			return nil, r.err
		}
		if b.end != nil {
			b.end()
		}
		b.conn, b.end = r.conn, end
		return r.conn, nil
	case <-ctx.Done():
		end()
		return nil, ctx.Err()
	}
}

// ask calls systemd, which has answerTime to answer.
func ask[T any](ctx context.Context, f func(context.Context, *dbus.Conn) (T, error)) (T, error) {
	return askFor(ctx, answerTime, f)
}

// askFor repeats the call if the connection breaks, as it does at each daemon-reexec. The call must therefore be idempotent.
// The error is either systemd's own or ErrNoAnswer.
func askFor[T any](ctx context.Context, limit time.Duration, f func(context.Context, *dbus.Conn) (T, error)) (out T, err error) {
	if err := Usable(); err != nil {
		return out, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for pace := new(backoff); ; {
		var conn *dbus.Conn
		if conn, err = systemd.get(ctx); err == nil {
			if out, err = f(ctx, conn); err == nil || errors.As(err, new(godbus.Error)) {
				return out, err
			}
		}
		if !pace.wait(ctx) {
			return out, fmt.Errorf("%w: %w", ErrNoAnswer, err)
		}
	}
}

// patiently repeats a request until systemd answers it or ctx ends.
func patiently[T any](ctx context.Context, request func() (T, error)) (T, error) {
	for {
		if out, err := request(); !errors.Is(err, ErrNoAnswer) || ctx.Err() != nil {
			return out, err
		}
	}
}

// backoff paces a polling loop: 20 ms at first, 250 ms in the end.
type backoff struct{ delay time.Duration }

// wait returns false if ctx has ended.
func (b *backoff) wait(ctx context.Context) bool {
	b.delay = min(max(b.delay*3/2, 20*time.Millisecond), 250*time.Millisecond)
	select {
	case <-ctx.Done():
		return false
	case <-time.After(b.delay):
		return ctx.Err() == nil
	}
}

// job is a job that systemd has accepted.
type job struct {
	unit string
	id   uint32
	done chan string // its result, unless the connection breaks first
}

func startJob(ctx context.Context, name string) (job, error) {
	return patiently(ctx, func() (job, error) { return queue(ctx, name, "replace", (*dbus.Conn).StartUnitContext) })
}

// stopJob ignores the ordering of units. At shutdown the unit's stop job is already queued behind that of the daemon, and must now run first.
func stopJob(ctx context.Context, name string) (job, error) {
	return queue(ctx, name, "ignore-dependencies", (*dbus.Conn).StopUnitContext)
}

func queue(ctx context.Context, name, mode string, call func(*dbus.Conn, context.Context, string, string, chan<- string) (int, error)) (job, error) {
	return ask(ctx, func(ctx context.Context, c *dbus.Conn) (job, error) {
		done := make(chan string, 1)
		id, err := call(c, ctx, name, mode, done)
		return job{name, uint32(id), done}, err
	})
}

// jobPoll is how often a unit is read while its job runs.
const jobPoll = 250 * time.Millisecond

// await waits for the end of the job, or until giveUp (which may be nil) returns true. It returns the unit's state and the job's result, which is "" if unknown.
// The signal that announces the end is lost if systemd executes itself again, so the unit is also polled.
func (j job) await(ctx context.Context, giveUp func(State) bool) (s State, result string, err error) {
	for {
		select {
		case result = <-j.done:
		case <-time.After(jobPoll):
		case <-ctx.Done():
			return s, "", context.Cause(ctx)
		}
		s, err = patiently(ctx, func() (State, error) { return Look(ctx, j.unit) })
		if err != nil || result != "" || s.Job != j.id || giveUp != nil && giveUp(s) {
			return s, result, err
		}
	}
}

// Oldest is the first version of systemd that asks before it starts a unit (ExecCondition=).
const Oldest = 243

// newEnough says whether systemd can be kept from starting a unit.
func newEnough(ctx context.Context) error {
	n, err := Version(ctx)
	if n != 0 && n < Oldest {
		return fmt.Errorf("systemd %d is too old: version %d is required to prevent a unit from starting on a standby", n, Oldest)
	}
	return err
}

// Version returns the major version of the running systemd, or 0 if its version does not begin with a number.
func Version(ctx context.Context) (int, error) {
	version, err := ask(ctx, func(ctx context.Context, c *dbus.Conn) (string, error) {
		return c.GetManagerPropertyContext(ctx, "Version")
	})
	if err != nil {
		return 0, fmt.Errorf("cannot query the systemd version: %w", err)
	}
	var n int
	_, _ = fmt.Sscanf(strings.Trim(version, `"v`), "%d", &n)
	return n, nil
}
