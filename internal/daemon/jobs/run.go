package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/replication/delta"
)

const (
	// maxLag is how far the archive of a node may be behind for it to run a job on the latest state.
	maxLag = time.Minute
	// askWithin bounds a request to the log or the recorder.
	askWithin = 10 * time.Second
)

// request asks this node to run a job.
type request struct {
	Key
	who       string
	point     *delta.Found // nil: the latest state
	from      map[string]string
	scheduled *state.JobRecord // on which the schedule found it due
}

// run is a job that this node has started.
type run struct {
	request
	key      Key
	id       string
	spec     *cluster.Spec
	services []cluster.ServiceSpec // the job's own, then for a drill those that it requires
	claim    atomic.Uint64         // its index in the log; 0 before the claim, after the work, and for a drill without a block
	cancel   context.CancelCauseFunc
	steps    chan string
	output   *sandbox.Tail
	report   api.JobReport // belongs to the run's goroutine until done is closed
	onActive bool          // a drill ran on the active node, although there are others; like report
	unfit    bool          // a drill failed because of the service or its replica, and not because of the sandbox; like report
	done     chan struct{}
}

func (r *run) service() *cluster.ServiceSpec { return &r.services[0] }

func (r *run) step(text string) {
	select {
	case r.steps <- text:
	default: // nobody follows it
	}
}

func (r *run) timeout() time.Duration {
	switch sv := r.service(); {
	case r.Kind == cluster.JobBackup:
		return sv.Backup(r.Name).Timeout
	case sv.Drill != nil:
		return sv.Drill.Timeout
	}
	return cluster.DefaultDrillTimeout
}

// prepare resolves a request against the spec, and checks that this node has the data for it.
func (b *Runner) prepare(ctx context.Context, q request) (*run, error) {
	r := &run{request: q, key: q.Key, spec: b.compiled(), steps: make(chan string, 16), output: &sandbox.Tail{Max: sandbox.OutputLines}, done: make(chan struct{})}
	sv := r.spec.Service(q.Service)
	if sv == nil || q.Kind == cluster.JobBackup && sv.Backup(q.Name) == nil {
		return nil, api.Errorf(api.CodeNotFound, "the spec has no %s", q.Key)
	}
	r.services = []cluster.ServiceSpec{*sv}
	for i := 0; i < len(r.services) && q.Kind == cluster.JobDrill; i++ {
		for _, name := range r.services[i].Requires {
			if other := r.spec.Service(name); other != nil && !slices.ContainsFunc(r.services, func(s cluster.ServiceSpec) bool { return s.Name == name }) {
				r.services = append(r.services, *other)
			}
		}
	}
	for i := range r.services {
		sv := &r.services[i]
		if why := sv.WhyNoDrill(); q.Kind == cluster.JobDrill && why != "" {
			return nil, api.Errorf(api.CodeUsage, "%s", why)
		}
		if r.needsSnapshot(sv) {
			if err := b.checkArchive(ctx, sv, q.point == nil); err != nil {
				return nil, b.cannotRun(q.Key, err)
			}
		}
	}
	return r, nil
}

func (b *Runner) cannotRun(key Key, why error) error {
	return commit.Refused(b.Self+" cannot run the "+key.String(), why.Error(), "check hanode status and hanode rewind list "+key.Service)
}

func (r *run) needsSnapshot(sv *cluster.ServiceSpec) bool {
	return slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return sv.Name != r.Service || r.from[v.Name] == "" })
}

// checkArchive refuses an archive that has fallen behind, because the job would report success for old data.
func (b *Runner) checkArchive(ctx context.Context, sv *cluster.ServiceSpec, latest bool) error {
	switch {
	case slices.ContainsFunc(sv.Volumes, cluster.VolumeSpec.Image):
		return fmt.Errorf("%s has a volume with the image layout, so there is no snapshot; a drill needs restored files, see --from", sv.Name)
	case sv.Rewind == nil:
		return fmt.Errorf(`%s has no rewind block, so there is no snapshot; add rewind { keep = "0s" }`, sv.Name)
	case !sv.ArchivesOn(b.Self):
		return fmt.Errorf("it keeps no archive of %s", sv.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	st, err := b.Points.Recorder(sv.Name).Status(ctx)
	switch lag, known := st.Lag(time.Now()); {
	case err != nil:
		return err
	case !latest:
		return nil
	case st.Follows(time.Now(), maxLag):
		if b.advances(ctx, sv.Name, st.Current) {
			return nil
		}
	case st.Why != "":
		return fmt.Errorf("its archive of %s is not up to date: %s", sv.Name, st.Why)
	case known:
		return fmt.Errorf("its archive of %s is %s behind the active node", sv.Name, human.Duration(lag.Round(time.Second)))
	}
	return fmt.Errorf("its replica of %s does not follow an active node", sv.Name)
}

// advances waits until the archive has moved past a time. That of a disconnected replica stands still, although it is not yet maxLag behind.
func (b *Runner) advances(ctx context.Context, service string, from time.Time) bool {
	const step = 100 * time.Millisecond
	for {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(step):
		}
		st, err := b.Points.Recorder(service).Status(ctx)
		if err != nil || !st.Follows(time.Now(), maxLag) {
			return false
		}
		if st.Current.Sub(from) > step {
			return true
		}
	}
}

// start claims a job and runs it in the background. ctx bounds only the claim.
func (b *Runner) start(ctx context.Context, q request) (*run, error) {
	select {
	case <-b.started:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	r, err := b.prepare(ctx, q)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	r.id = now.UTC().Format("20060102-150405-") + strings.ToLower(rand.Text()[:4])
	r.report = api.JobReport{JobRun: api.JobRun{ID: r.id, Node: b.Self, By: q.who, Started: api.At(now), Result: api.JobRunning},
		Service: q.Service, Kind: string(q.Kind), Name: q.Name, From: q.from, ReadyMs: api.NotKnown}
	work, cancel := context.WithCancelCause(context.WithoutCancel(b.ctx))
	r.cancel = cancel
	if err := b.reserve(r); err != nil {
		return nil, b.cannotRun(q.Key, err)
	}
	entry := state.JobRun{ID: r.id, Node: b.Self, Who: q.who, Started: now.UnixMilli(), Historic: q.point != nil || len(q.from) > 0}
	if err := b.claim(ctx, r, entry); err != nil {
		b.release(r)
		return nil, err
	}
	go func() {
		defer b.release(r)
		defer context.AfterFunc(b.ctx, func() { cancel(interruption{"the daemon on " + b.Self + " was stopped", true}) })()
		b.carryOut(work, r, entry)
	}()
	return r, nil
}

func (b *Runner) recordOf(key Key) *state.JobRecord {
	if v := b.Cluster.Snapshot().State().ServiceByName(key.Service); v != nil && v.Job(key.Kind, key.Name) != nil {
		record := *v.Job(key.Kind, key.Name)
		return &record
	}
	return nil
}

func (b *Runner) claim(ctx context.Context, r *run, entry state.JobRun) error {
	record := r.scheduled
	if record == nil {
		record = b.recordOf(r.key)
	}
	if record == nil { // a drill without a block has only its report
		return nil
	}
	if err := checkIdle(r.key, record); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	o, err := b.Commits.Commit(ctx, &state.Command{Who: "policy", Job: &state.Job{Service: r.Service, Kind: r.Kind, Name: r.Name, Rev: record.Rev, Run: entry}})
	if err == nil {
		r.claim.Store(o.Index)
	}
	return err
}

func checkIdle(key Key, record *state.JobRecord) error {
	if record == nil || record.Running == nil {
		return nil
	}
	return commit.Refused("the "+key.String()+" is already running on "+record.Running.Node, "", "wait for its result: "+key.ShowCommand(record.Running.ID))
}

// carryOut does the work, and then saves and records the result.
func (b *Runner) carryOut(ctx context.Context, r *run, entry state.JobRun) {
	b.Log.Info("job started", "job", r.key.String(), "id", r.id)
	b.save(r)
	work := b.drill
	if r.Kind == cluster.JobBackup {
		work = b.backup
	}
	result, err := work(ctx, r)
	var stopped interruption
	switch report := &r.report; {
	case errors.As(err, &stopped):
		report.Result, report.Reason = api.JobInterrupted, stopped.reason
	case err != nil:
		report.Result, report.Reason = api.JobFailed, err.Error()
	case result.Passed:
		report.Result = api.JobSucceeded
	default:
		report.Result, report.Reason = api.JobFailed, result.Reason
	}
	r.report.Ended, r.report.Output = api.At(time.Now()), append(r.report.Output, r.output.Lines()...)
	b.save(r)
	b.Log.Info("job ended", "job", r.key.String(), "id", r.id, "result", r.report.Result, "reason", r.report.Reason)
	if r.Kind == cluster.JobDrill && !entry.Historic {
		b.recordStartTest(r)
	}
	if r.claim.Swap(0) != 0 {
		if err := b.record(b.ctx, r.key, withResult(entry, &r.report, stopped.retry)); err != nil {
			b.Log.Warn("cannot record the result of a job", "job", r.key.String(), "err", err) // settle tries again
		}
	}
}

// recordStartTest lets the status reflect what a drill has shown about this standby.
func (b *Runner) recordStartTest(r *run) {
	c, passed := b.Cluster.Snapshot(), r.report.Result == api.JobSucceeded
	sentence := strings.TrimSuffix(fmt.Sprintf("The %s %s on %s: %s", r.key, r.report.Result, b.Self, r.report.Reason), ": ")
	cmd := c.State().StartTest(r.service(), b.Self, passed, sentence)
	if cmd == nil || !passed && (!r.unfit || c.Tenant(r.Service).Here) {
		return
	}
	ctx, cancel := context.WithTimeout(b.ctx, askWithin)
	defer cancel()
	if _, err := b.Commits.Commit(ctx, cmd); err != nil {
		b.Log.Warn("cannot record the result of a drill for the status", "service", r.Service, "err", err)
	}
}

func (b *Runner) save(r *run) {
	if err := b.reports.write(r.key, &r.report); err != nil {
		b.Log.Warn("cannot save the report of a job", "job", r.key.String(), "err", err)
	}
}

func withResult(run state.JobRun, report *api.JobReport, retry bool) state.JobRun {
	run.Ended, run.Result, run.Reason, run.Retry = report.Ended.UnixMilli(), state.JobResult(report.Result), report.Reason, retry
	if !report.Point.IsZero() {
		run.Point = report.Point.UnixMilli()
	}
	return run
}

func (b *Runner) record(ctx context.Context, key Key, run state.JobRun) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	run.Reason = state.ShortJobReason(run.Reason)
	_, err := b.Commits.Commit(ctx, &state.Command{Who: "policy", Job: &state.Job{Service: key.Service, Kind: key.Kind, Name: key.Name, Run: run}})
	return err
}
