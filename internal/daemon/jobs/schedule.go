package jobs

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
)

const (
	// activeWaits is how long the active node leaves a due job to the standbys.
	activeWaits = 10 * time.Minute
	// lostAfter is how long the node of a run may be unreachable, or the run be past its timeout, before the run counts as lost.
	lostAfter = time.Minute
)

// view is what this node knows about a job when it decides.
type view struct {
	status.Job
	self       string
	active     bool
	drained    bool
	runnerGone bool   // the node of the recorded run has been unreachable for lostAfter
	local      string // ID of this node's run of the job; "": none
}

type action int

const (
	wait    action = iota
	claim          // the job is due
	settle         // the recorded run will not report a result
	abandon        // this node's run has lost its claim
)

// next decides what this node does about a job.
func (v *view) next(now time.Time) action {
	running := v.Record.Running
	switch {
	case v.local != "" && (running == nil || running.ID != v.local):
		return abandon
	case v.local != "":
		return wait
	case running != nil:
		if running.Node == v.self || v.runnerGone || now.Sub(time.UnixMilli(running.Started)) > v.Timeout+lostAfter {
			return settle
		}
		return wait
	case v.Due.IsZero() || v.drained || !slices.Contains(v.Nodes, v.self):
		return wait
	}
	due := v.Due
	if v.active && len(v.Nodes) > 1 {
		due = due.Add(min(activeWaits, v.Every/2))
	}
	if now.Before(due) {
		return wait
	}
	return claim
}

// views returns all jobs. current is false while this node's log may be outdated.
func (b *Runner) views(now time.Time) (all []view, current bool) {
	c := b.Cluster.Snapshot()
	st := c.State()
	_, _, _, quorum := c.Quorum()
	current = quorum && c.Joined()
	for i := range st.Services {
		sv := &st.Services[i]
		if len(sv.Jobs) == 0 {
			continue
		}
		for _, j := range status.Jobs(st, sv, now) {
			v := view{Job: j, self: b.Self, active: sv.Lock.Holder.Node == c.Self() && !sv.Lock.Ticket.Elsewhere()}
			if self := st.Member(c.Self()); self != nil {
				v.drained = self.Drained
			}
			if r := j.Record.Running; r != nil {
				m := st.MemberByName(r.Node)
				v.runnerGone = m == nil || m.No != c.Self() && c.Age(m.No) > lostAfter && now.Sub(b.began) > lostAfter
			}
			all = append(all, v)
		}
	}
	return all, current
}

func (v *view) key() Key { return Key{v.Service.Name, v.Kind, v.Name} }

// KeepJobs runs the jobs that are due until ctx ends, and then waits for their processes. observe is shown all jobs once a second.
func (b *Runner) KeepJobs(ctx context.Context, cgroups *cgroup.Root, observe func([]status.Job)) {
	sandbox.Sweep()
	b.reports.markInterrupted(b.Self + " was restarted")
	b.ctx, b.cgroups, b.began = ctx, cgroups, time.Now()
	if b.Member.WaitJoined(ctx) == nil {
		b.removeScratch()
	}
	close(b.started)
	for ctx.Err() == nil {
		if !b.tend(ctx, observe) {
			snapshot.IdleUnless(ctx, b.News, b.hasJobs)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.all.Wait()
}

func (b *Runner) hasJobs() bool {
	return slices.ContainsFunc(b.Cluster.Snapshot().State().Services, func(v state.Service) bool { return len(v.Jobs) > 0 })
}

func (b *Runner) compiled() *cluster.Spec {
	return b.Cluster.Snapshot().State().Compiled()
}

// removeScratch deletes what a drill left behind when the daemon was killed.
func (b *Runner) removeScratch() {
	if s := b.compiled(); s != nil {
		for i := range s.Services {
			if dir := scratchDir(&s.Services[i]); dir != "" {
				_ = os.RemoveAll(dir) // the next drill tries again, and reports the error
			}
		}
	}
}

// tend looks at every job once. It returns false if the spec has none.
func (b *Runner) tend(ctx context.Context, observe func([]status.Job)) bool {
	claimed := b.claimedRuns() // before the views, so that these contain each claim
	now := time.Now()
	views, current := b.views(now)
	var jobs []status.Job
	for i := range views {
		current = !status.LoadZone(views[i].Timezone) && current // Due was computed without the zone
		jobs = append(jobs, views[i].Job)
	}
	if !current {
		return true
	}
	observe(jobs)
	for i := range views {
		v := &views[i]
		r := claimed[v.key()]
		delete(claimed, v.key())
		if r != nil {
			v.local = r.id
		} else if b.runOf(v.key()) != nil {
			continue // it is being claimed or reported
		}
		switch v.next(now) {
		case abandon:
			r.cancel(interruption{reason: "the cluster gave up on this run, because " + b.Self + " was unreachable"})
		case settle:
			b.settle(ctx, v)
		case claim:
			if _, err := b.start(ctx, request{Key: v.key(), scheduled: &v.Record}); err != nil {
				b.Log.Debug("cannot run a job that is due", "job", v.key().String(), "err", err)
			}
		}
	}
	for _, r := range claimed {
		r.cancel(interruption{reason: "its block was removed from the spec"})
	}
	return len(views) > 0
}

// claimedRuns returns the runs whose claim this node's log has applied.
func (b *Runner) claimedRuns() map[Key]*run {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := map[Key]*run{}
	for key, r := range b.running {
		if index := r.claim.Load(); index != 0 && b.News.Reached(index) {
			out[key] = r
		}
	}
	return out
}

// settle records the end of a run whose node could not. If that is this node, its report may have the result.
func (b *Runner) settle(ctx context.Context, v *view) {
	run := *v.Record.Running
	run.Ended, run.Result, run.Reason, run.Retry = time.Now().UnixMilli(), state.JobInterrupted, run.Node+" did not report a result", true
	if r, err := b.reports.read(v.key(), run.ID); err == nil && r.Result != api.JobRunning {
		run = withResult(run, r, r.Result == api.JobInterrupted)
	}
	if err := b.record(ctx, v.key(), run); err != nil {
		b.Log.Debug("cannot record the result of a job", "job", v.key().String(), "err", err)
	}
}
