package lab

import (
	"fmt"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// starveCommand takes the CPU from one process again and again, as a hypervisor does that gives it to others: "starve PID STOP EVERY FOR".
const starveCommand = "starve"

// starve stops a process for a time, again and again. It is punctual itself, so that no stop is longer than it should be.
func starve(args []string) error {
	if len(args) != 4 {
		return fmt.Errorf("usage: %s PID STOP EVERY FOR", starveCommand)
	}
	pid, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	var d [3]time.Duration
	for i := range d {
		if d[i], err = time.ParseDuration(args[i+1]); err != nil {
			return err
		}
	}
	runtime.LockOSThread() // the class is this thread's
	const fifo = 1         // SCHED_FIFO, above the daemons
	if err := unix.SchedSetAttr(0, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: fifo, Priority: 40}, 0); err != nil {
		return fmt.Errorf("cannot enable real-time scheduling: %w", err)
	}
	defer syscall.Kill(pid, syscall.SIGCONT)
	for end := time.Now().Add(d[2]); time.Now().Before(end); time.Sleep(d[1] - d[0]) {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			return err // it has ended
		}
		time.Sleep(d[0])
		if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
			return err
		}
	}
	return nil
}
