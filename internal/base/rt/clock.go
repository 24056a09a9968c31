package rt

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
)

// Ticker rings at whole multiples of its interval on CLOCK_BOOTTIME, so that all tickers of a process, and the turns of its beats, ring together: the process
// wakes up once for all of them. Next must be called after each ring.
type Ticker struct {
	C     <-chan time.Time
	timer *time.Timer
	every time.Duration
}

// NewTicker starts one.
func NewTicker(every time.Duration) *Ticker {
	t := &Ticker{timer: time.NewTimer(rest(every)), every: every}
	t.C = t.timer.C
	return t
}

// Next sets it to the next multiple.
func (t *Ticker) Next() { t.timer.Reset(rest(t.every)) }

// Stop ends it.
func (t *Ticker) Stop() { t.timer.Stop() }

// Every calls f at each ring, until ctx ends.
func Every(ctx context.Context, every time.Duration, f func()) {
	t := NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			t.Next()
			f()
		}
	}
}

// rest is the time to the next multiple. One that is too near to be worth a ring of its own is left out.
func rest(every time.Duration) time.Duration {
	d := every - time.Duration(Now())%every
	if d < every/8 {
		d += every
	}
	return d
}

// Alarm is a clock that one goroutine waits for and others set, on CLOCK_BOOTTIME. The runtime's own timers wait in whole milliseconds and so wake
// the process up twice for each; this one rings once, and on time.
type Alarm struct {
	file *os.File
	raw  syscall.RawConn

	// In simulated time, a timer of the runtime replaces the kernel's.
	timer  *time.Timer
	closed chan struct{}
}

// NewAlarm makes one that is not set.
func NewAlarm() (*Alarm, error) {
	if boottime.Simulated() {
		a := &Alarm{timer: time.NewTimer(time.Hour), closed: make(chan struct{})}
		a.timer.Stop()
		return a, nil
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("cannot create a timer: timerfd_create: %w", err)
	}
	a := &Alarm{file: os.NewFile(uintptr(fd), "clock")}
	if a.raw, err = a.file.SyscallConn(); err != nil {
		a.file.Close()
		return nil, fmt.Errorf("cannot create a timer: %w", err)
	}
	return a, nil
}

// Set makes it ring at an instant, or at once if that has passed, and not when it was set to before. It does not wait.
func (a *Alarm) Set(at cluster.Instant) {
	if a.timer != nil {
		a.timer.Reset(at.Sub(Now()))
		return
	}
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(at), 1))}
	_ = a.raw.Control(func(fd uintptr) { _ = unix.TimerfdSettime(int(fd), unix.TFD_TIMER_ABSTIME, &spec, nil) }) // of a clock that is closed nobody waits
}

// Wait returns true when it has rung, and false when it is closed. A read that the scheduler is told of would wake up the runtime's monitor each time.
func (a *Alarm) Wait() bool {
	if a.timer != nil {
		select {
		case <-a.timer.C:
			return true
		case <-a.closed:
			return false
		}
	}
	var n int
	var e unix.Errno
	err := a.raw.Read(func(fd uintptr) bool {
		var b [8]byte
		var r uintptr
		r, _, e = unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(&b)), uintptr(len(b)))
		n = int(r)
		return e != unix.EAGAIN && e != unix.EINTR && (e != 0 || binary.NativeEndian.Uint64(b[:]) > 0)
	})
	return err == nil && e == 0 && n == 8
}

// Close ends Wait.
func (a *Alarm) Close() {
	if a.timer != nil {
		close(a.closed)
		return
	}
	a.file.Close()
}
