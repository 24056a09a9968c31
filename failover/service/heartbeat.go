package service

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise"
)

// reports is what the processes of a service say of themselves through the library for replicated memory.
type reports struct {
	by atomic.Pointer[supervise.Supervisor] // knows whose process it is; nil: nobody can report

	mu   sync.Mutex
	last map[string]cluster.Instant // by process
}

// Report is what a process says of itself.
type Report struct {
	PID     int
	Healthy bool // false: it cannot go on
	Ready   bool // it has taken its role
	Text    string
}

// Hear takes a report. It runs on the goroutine that listens to the volume server.
func (s *Runner) Hear(said Report) {
	r := &s.reports
	by := r.by.Load()
	if by == nil {
		return
	}
	name := by.Process(said.PID)
	if name == "" {
		s.w.Log.Debug("ignoring a report from a process that has exited", "service", s.Name, "pid", said.PID)
		return
	}
	if !said.Healthy {
		s.w.Log.Warn("a process reported a fatal error", "service", s.Name, "process", name, "pid", said.PID, "why", said.Text)
		by.SaidFailed(name, strings.ToValidUTF8(said.Text, "?"))
		return
	}
	if said.Ready {
		by.SaidReady(name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]cluster.Instant{}
	}
	r.last[name] = s.w.Now()
}

// Heartbeats tells checks of kind heartbeat when a process last reported; nil: the service has no memory, so that none can.
func (s *Runner) Heartbeats() func(process string) cluster.Instant {
	if s.reports.by.Load() == nil || len(s.Spec().Memories) == 0 {
		return nil
	}
	return func(process string) cluster.Instant {
		s.reports.mu.Lock()
		defer s.reports.mu.Unlock()
		if last := s.reports.last[process]; last >= s.reports.by.Load().Begun(process) {
			return last
		}
		return 0 // that was the process before
	}
}
