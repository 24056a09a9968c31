package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/patch"
	"github.com/hanode/hanode/replication/recorder"
	"github.com/hanode/hanode/replication/tree"
	"github.com/hanode/hanode/replication/volume"
)

// OrderPlanRewind estimates the cluster.PendingRewind in its arguments. The answer is a patch.Estimate.
const OrderPlanRewind = "plan-rewind"

// promotion is the part of a promotion between the stream's and that of the mounts, in which a rewind takes place.
type promotion struct {
	running sync.Mutex // one Lead at a time; guards led and tried
	led     *Led       // the stream leads, and the mounts wait for a patch
	tried   bool       // the attempt of a rewind was made
	steps   atomic.Uint64

	roles    sync.Mutex // guards changes of the mounts' role and epoch
	writable bool
}

// holdsPatch reports whether the files may be a mixture of two states (R5).
func (w *works) holdsPatch() bool { return patch.Held(w.trees[0]) }

// mayRewind reports whether other replicas may get a patch from this one.
func (w *works) mayRewind() bool {
	f := w.known()
	return f.Archived || w.start.Facts.Archived || f.Rewind.Number != 0 || w.holdsPatch()
}

// openMounts finishes any rewind, and then makes the mounts writable. After an error it can be called again in the same tenure.
func (w *works) openMounts(ctx context.Context) (Led, error) {
	began, led := time.Now(), *w.promotion.led
	var err error
	if led.Rewinds, err = w.rewind(ctx); err != nil {
		if failure := (*patch.Failure)(nil); errors.As(err, &failure) && w.gate() == nil && !w.stream.Over() {
			led.Rewinds = append(led.Rewinds, failure.Result)
			w.h.event(message{Kind: kindRewound, Rewound: &failure.Result})
		}
		return Led{Rewinds: led.Rewinds}, err
	}
	if err := w.makeWritable(); err != nil {
		return Led{Spent: errors.Is(err, errGate)}, err
	}
	if led.Images, err = w.mountImages(); err != nil {
		return Led{Spent: w.tenure.Load() == nil, Rewinds: led.Rewinds}, err
	}
	w.promotion.led = nil
	led.TookUs += time.Since(began).Microseconds()
	return led, nil
}

func (w *works) makeWritable() error {
	w.promotion.roles.Lock()
	defer w.promotion.roles.Unlock()
	t := w.tenure.Load()
	if t == nil {
		return errGate
	}
	if w.promotion.writable {
		return nil
	}
	for _, fs := range w.mounts {
		if err := fs.SetRole(volume.Active, t.Epoch); err != nil {
			return err
		}
	}
	w.promotion.writable = true
	return nil
}

func (w *works) rewind(ctx context.Context) ([]cluster.RewindResult, error) {
	f := w.known()
	p := patch.Promotion{Pending: f.Rewind, Report: w.reportRewind, Barrier: w.stream.Barrier, Progress: func() { w.promotion.steps.Add(1) },
		Source: w.openSource,
		Disk: func(bytes int64, change func() error) error {
			w.promotion.steps.Add(1)
			return w.disk.duringBulk(bytes, change)
		}}
	for i, t := range w.trees {
		p.Volumes = append(p.Volumes, patch.Volume{Tree: t, Log: throttled{w.logOf(i), w.slowOf(i)}})
	}
	if f.Rewind.MayStage() && !w.promotion.tried {
		p.Open = func(ctx context.Context) ([]patch.Past, func(), error) {
			w.promotion.tried = true
			return w.openRestorePoint(ctx, f.Rewind)
		}
	}
	return p.Run(ctx)
}

func (w *works) logOf(i int) *log { return &log{w.stream.Log(uint8(i + 1)), w} }

// slowOf returns what throttles the writers of a volume.
func (w *works) slowOf(i int) func(bytes int) {
	if w.start.Volumes[i].Mode == "async" {
		return func(n int) { w.brake.take(n); w.farBrake.take(n) }
	}
	log := w.logOf(i)
	return func(n int) { log.AwaitBacklog(n); w.farBrake.take(n) }
}

// throttled keeps a rewind from outrunning the replicas, like any other writer.
type throttled struct {
	*log
	slow func(bytes int)
}

func (l throttled) Submit(op *replication.Op) (uint64, error) {
	l.slow(replication.EncodedLen(op))
	return l.log.Submit(op)
}

// reportAgain is how often a result is sent to the daemon until the log has it.
const reportAgain = 200 * time.Millisecond

func (w *works) reportRewind(ctx context.Context, r cluster.RewindResult) error {
	for {
		if err := w.gate(); err != nil {
			return err
		}
		w.h.event(message{Kind: kindRewound, Rewound: &r})
		f, changed := w.delivered.get()
		if f.Rewind.Attempt != r.Attempt {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(reportAgain):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// recorderWait bounds how long a rewind waits for a recorder that makes no progress. The service is down meanwhile.
const recorderWait = 30 * time.Second

// snapshotWait is how long opening and comparing a restore point count as progress. They read the indexes of all later points, and report none.
const snapshotWait = 10 * time.Minute

// openRestorePoint opens the restore point of a rewind, and sets the bookmark that undoes it unless that was waived.
func (w *works) openRestorePoint(ctx context.Context, r cluster.PendingRewind) (past []patch.Past, done func(), err error) {
	if w.start.Memory != nil {
		return nil, nil, errors.New("the service has memory regions, which have no restore points")
	}
	rec, how := recorder.Client{Socket: w.start.Recorder}, patch.Prepare(r)
	progress := func() uint64 {
		ask, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		w.promotion.steps.Add(1)
		st, _ := rec.Status(ask) // no answer is no progress
		return st.Pos.Seq
	}
	quiet, cancel := UntilStalled(ctx, recorderWait, progress)
	err = w.awaitQuiet(quiet, rec, how.Bookmark)
	if cancel(); err != nil {
		return nil, nil, err
	}
	_, opened := UntilStalled(ctx, snapshotWait, progress) // keeps the daemon from giving up on the promotion
	defer opened()
	snap, err := rec.Open(ctx, delta.AtPosition(r.To))
	if err != nil {
		return nil, nil, fmt.Errorf("cannot open the restore point on %s: %w", w.start.Name, err)
	}
	marked, cancel := UntilStalled(ctx, recorderWait, progress)
	defer cancel()
	if how.Bookmark {
		err = w.setUndoBookmark(marked, rec, r.Number)
	} else if how.InPlace {
		err = rec.WaitFor(marked, r.To)
	}
	if err == nil {
		past, err = w.pastOf(ctx, snap, how, func() { w.promotion.steps.Add(1) })
	}
	if err != nil {
		snap.Close()
		return nil, nil, err
	}
	return past, snap.Close, nil
}

// openSource opens the restore point of an in-place patch, which any tenure may have to finish.
func (w *works) openSource(ctx context.Context, at cluster.Position) (delta.State, func(), error) {
	_, opened := UntilStalled(ctx, snapshotWait, func() uint64 { w.promotion.steps.Add(1); return 0 })
	defer opened()
	snap, err := recorder.Client{Socket: w.start.Recorder}.Open(ctx, delta.AtPosition(at))
	if err != nil {
		return nil, nil, fmt.Errorf("cannot open it on %s: %w", w.start.Name, err)
	}
	return snap, snap.Close, nil
}

// awaitQuiet waits until the promotion has deleted the files that were open without a name. With recording, it also
// waits until the recorder reads from this process.
func (w *works) awaitQuiet(ctx context.Context, rec recorder.Client, recording bool) error {
	for {
		st, err := rec.Status(ctx)
		if err != nil {
			return fmt.Errorf("cannot use the archive on %s: %w", w.start.Name, err)
		}
		if (!recording || st.Phase == archive.Recording) && !slices.ContainsFunc(w.trees, func(t *tree.Tree) bool { return len(t.InLimbo()) > 0 }) {
			return nil
		}
		select {
		case <-time.After(5 * time.Millisecond):
			if err = w.gate(); err != nil {
				return err
			}
		case <-ctx.Done():
			return fmt.Errorf("the archive on %s is not recording (%s): %w", w.start.Name, st.Why, context.Cause(ctx))
		}
	}
}

// setUndoBookmark returns when the archive has the present state on disk, so that the rewind can be undone (R3).
func (w *works) setUndoBookmark(ctx context.Context, rec recorder.Client, number uint64) error {
	mark, err := w.bookmark(cluster.UndoBookmark(number))
	if err == nil {
		err = rec.WaitFor(ctx, mark.Pos)
	}
	if err != nil {
		return fmt.Errorf("the archive on %s has not recorded the present state, so the rewind could not be undone (--no-undo waives that): %w", w.start.Name, err)
	}
	return nil
}

func (w *works) pastOf(ctx context.Context, snap *recorder.Snapshot, how patch.Preparation, progress func()) ([]patch.Past, error) {
	if how.Compare {
		return patch.Compare(ctx, snap, w.trees, progress)
	}
	diff, err := snap.Diff()
	if err != nil {
		return nil, fmt.Errorf("cannot compare the restore point with the present state: %w", err)
	}
	return patch.FromSnapshot(snap, diff, len(w.trees))
}

func (w *works) planRewind(ctx context.Context, o Order) (json.RawMessage, error) {
	var r cluster.PendingRewind
	if err := json.Unmarshal(o.Args, &r); err != nil {
		return nil, err
	}
	snap, err := recorder.Client{Socket: w.start.Recorder}.Open(ctx, delta.AtPosition(r.To))
	if err != nil {
		return nil, err
	}
	defer snap.Close()
	past, err := w.pastOf(ctx, snap, patch.Prepare(r), func() {})
	if err != nil {
		return nil, err
	}
	estimate, err := patch.Plan(ctx, w.trees, past)
	if err != nil {
		return nil, err
	}
	return json.Marshal(estimate)
}
