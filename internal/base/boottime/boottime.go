// Package boottime reads CLOCK_BOOTTIME, the only clock of hanode. It goes on in suspend, and no operator can set it.
//
// Applications ask before each act that must not happen twice (region.App.MayAct), so it must cost next to nothing. Package time has no way to this clock, and a system call makes
// the question several times dearer: 0.1 to 1 µs. On amd64 the reading is a call of the kernel's own function in the vDSO (vdso(7)), as the Go runtime makes it for its clocks; a test
// measures what that gains. Elsewhere, and where the kernel has no vDSO, it is a system call of which the Go scheduler is not told: it never blocks.
package boottime

import (
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

var simulated atomic.Pointer[func() cluster.Instant]

// Simulate replaces the clock of the whole process until restore is called. Only tests may call it.
func Simulate(now func() cluster.Instant) (restore func()) {
	simulated.Store(&now)
	return func() { simulated.Store(nil) }
}

// Now reads the clock.
func Now() cluster.Instant {
	if now := simulated.Load(); now != nil {
		return (*now)()
	}
	if function != 0 {
		if ns := call(function); ns >= 0 {
			return cluster.Instant(ns)
		}
	}
	return ask()
}

// ask reads the clock by a system call.
func ask() cluster.Instant {
	var ts unix.Timespec
	if _, _, e := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); e != 0 {
		panic("clock_gettime(CLOCK_BOOTTIME): " + e.Error()) // cannot happen since Linux 2.6.39
	}
	return cluster.Instant(ts.Nano())
}

// Simulated reports whether Simulate has replaced the clock.
func Simulated() bool { return simulated.Load() != nil }
