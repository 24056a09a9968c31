package replicator

import (
	"context"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/replication/native"
)

// A stalled disk returns no error, and a check that only reads keeps passing.
const (
	diskTick      = 100 * time.Millisecond
	probeEvery    = time.Second // on a primary whose position does not advance
	diskSlow      = 200 * time.Millisecond
	diskHung      = 2 * time.Second
	stallOutlasts = 500 * time.Millisecond // two disks do not recover from a shared stall at the same instant
)

func (r *Replicator) noteFlushed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leading == nil {
		r.flushed = 0
	} else if r.observeErr == nil && r.sample.Primary {
		r.flushed = r.sample.Position
	}
}

// watchDisk reports a primary that neither advances nor completes a small write. A standby tests its disk while the primary's is stalled.
func (r *Replicator) watchDisk(ctx context.Context) {
	var (
		last           native.Position
		since, slowAt  time.Time // since: the last progress, or the start or end of a probe
		reportedAt     time.Time
		probing, stall bool
	)
	done := make(chan struct{}, 1)
	rt.Every(ctx, diskTick, func() {
		r.mu.Lock()
		f, flushed := r.facts, r.flushed
		r.mu.Unlock()
		now := time.Now()
		select {
		case <-done:
			probing, since = false, now
		default:
		}
		if flushed != last {
			last, since = flushed, now
		}
		switch age := now.Sub(since); {
		case !probing && (flushed != 0 && age >= probeEvery || flushed == 0 && f.ProbeDisk):
			probing, since = true, now
			go func() { _ = r.Driver.ProbeDisk(); done <- struct{}{} }()
		case probing && age >= diskSlow:
			if slowAt = now; flushed != 0 && age >= diskHung && now.Sub(reportedAt) >= diskHung {
				reportedAt = now
				r.Step(decide.DiskFailed{Service: r.No, Grant: f.Grant, Hung: true, Remedy: "check the disk and the system log on this node",
					Text: "the disk of the database has not responded for " + human.Duration(age)})
			}
		}
		if is := now.Sub(slowAt) < stallOutlasts; is != stall {
			stall = is
			r.Step(decide.DiskStalled{Service: r.No, Stalled: stall})
			if !stall {
				r.Clear(alarm.DiskFailed, r.service)
			}
		}
	})
}
