package server

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"time"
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

// workOf returns a number that grows while a process works: its bytes of disk I/O plus its whole
// seconds of CPU time. A process that only waits, for example for a hung disk, adds neither.
func workOf(pid int) (work uint64) {
	number := func(b []byte) uint64 {
		n, _ := strconv.ParseUint(string(b), 10, 64) // what cannot be read counts as no work
		return n
	}
	counters, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	for line := range bytes.Lines(counters) {
		if f := bytes.Fields(line); len(f) == 2 && (string(f[0]) == "read_bytes:" || string(f[0]) == "write_bytes:") {
			work += number(f[1])
		}
	}
	const utime, stime, ticksPerSecond = 11, 12, 100 // fields after the process name; see proc_pid_stat(5)
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if f := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(f) > stime {
		work += (number(f[utime]) + number(f[stime])) / ticksPerSecond
	}
	return work
}

// work is workOf the server's process.
func (s *Server) work() uint64 {
	if s.child == nil {
		return 0
	}
	return workOf(s.child.Pid)
}

// startProgress measures the work of a server that is opening its replica, and publishes it.
func (s *Server) startProgress() uint64 {
	work := s.work()
	if s.cfg.Opening != nil {
		s.cfg.Opening.Store(work)
	}
	return work
}

// promotionStall is how long a promotion may go without progress.
const promotionStall = 2 * time.Minute

// whileApplying returns a context that ends when the server neither applies operations nor does
// other work, such as rolling back an incomplete resync.
func (s *Server) whileApplying(ctx context.Context) (context.Context, context.CancelFunc) {
	var applied uint64
	return UntilStalled(ctx, promotionStall, func() uint64 {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if st, err := s.Status(ctx); err == nil {
			applied = st.Applied
		}
		return applied + s.work()
	})
}
