package server

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
)

// UntilStalled returns a context that ends when the value of progress has not changed for limit.
// It replaces a fixed timeout for work that grows with the data. context.Cause names the stall.
func UntilStalled(ctx context.Context, limit time.Duration, progress func() uint64) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		tick := time.NewTicker(min(limit/4, time.Second))
		defer tick.Stop()
		var last uint64
		for since := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if now := progress(); now != last {
				last, since = now, time.Now()
			} else if time.Since(since) >= limit {
				cancel(fmt.Errorf("no progress for %v: %w", limit, context.DeadlineExceeded))
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// usage returns the bytes of disk I/O and the clock ticks of CPU time of a process.
func usage(pid int) (ioBytes, ticks uint64) {
	number := func(b []byte) uint64 {
		n, _ := strconv.ParseUint(string(b), 10, 64) // what cannot be read counts as no work
		return n
	}
	counters, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	for line := range bytes.Lines(counters) {
		if f := bytes.Fields(line); len(f) == 2 && (string(f[0]) == "read_bytes:" || string(f[0]) == "write_bytes:") {
			ioBytes += number(f[1])
		}
	}
	const utime, stime = 11, 12 // fields after the process name; see proc_pid_stat(5)
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if f := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(f) > stime {
		ticks = number(f[utime]) + number(f[stime])
	}
	return ioBytes, ticks
}

// busyTicks is the CPU time, in hundredths of a second, above which a second counts as work. The
// timers of an idle server use less.
const busyTicks = 5

// workMeter counts the seconds in which a process worked. A process that only waits, for example
// for a hung disk, does not work.
type workMeter struct {
	ioBytes, ticks uint64 // at the last sample
	busy           uint64
}

// sample is called once a second, and returns the count.
func (m *workMeter) sample(p *launch.Running) uint64 {
	if p == nil {
		return 0
	}
	ioBytes, ticks := usage(p.Pid)
	if ioBytes > m.ioBytes || ticks > m.ticks+busyTicks {
		m.busy++
	}
	m.ioBytes, m.ticks = ioBytes, ticks
	return m.busy
}

// whileOpening returns a context that ends when the server has not worked for limit.
func (s *Server) whileOpening(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	var work workMeter
	return UntilStalled(ctx, limit, func() uint64 {
		busy := work.sample(s.child)
		if s.cfg.Opening != nil {
			s.cfg.Opening.Store(busy)
		}
		return busy
	})
}
