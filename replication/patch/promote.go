package patch

import (
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

// Promotion is the step of a promotion that begins, finishes or cleans up after a rewind. Nobody else may change the volumes meanwhile.
type Promotion struct {
	Volumes []Volume
	Pending cluster.PendingRewind // what the log says; the zero value if it has no rewind without a result

	// Open opens the restore point of each volume, with its differences from the present state. See Prepare.
	// It is nil unless this is the attempt of the pending rewind.
	Open func(context.Context) (past []Past, done func(), err error)
	// Source opens the restore point to which an in-place patch refers.
	Source func(context.Context, cluster.Position) (s delta.State, done func(), err error)
	// Report returns when the log has the result, or is not waiting for it.
	Report func(context.Context, cluster.RewindResult) error
	// Barrier makes the local journal durable, and the files with all that is applied (R4).
	Barrier func() error
	// Disk runs a change of the files that may free or allocate so many bytes.
	Disk func(bytes int64, change func() error) error
	// Progress is called for work that changes no file.
	Progress func()
}

// Failure is the error of a promotion whose committed patch cannot be applied. The service must not start.
type Failure struct {
	Result cluster.RewindResult
	Err    error
}

func (f *Failure) Error() string { return "the rewind cannot be completed: " + f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }

// Run returns nil when the volumes have no staging directory, and are in a state that the service may see. It returns the results that it has reported.
func (p *Promotion) Run(ctx context.Context) (results []cluster.RewindResult, err error) {
	r := run{writer: writer{Promotion: p, ctx: ctx}, open: p.Open, why: "it was interrupted before its commit"}
	for _, v := range p.Volumes {
		r.trees = append(r.trees, v.Tree)
	}
	for {
		found, err := Find(r.trees)
		if err != nil {
			return r.results, err
		}
		result := r.describe(found)
		switch Next(found, r.open != nil, r.unreported(result)) {
		case Serve:
			return r.results, nil
		case Stage:
			r.tryStage()
		case Apply:
			if err = r.apply(); err != nil {
				result.Outcome, result.Why = cluster.RewindFailed, err.Error()
				err = &Failure{Result: result, Err: err}
			}
		case ReportRewound:
			result.Outcome = cluster.Rewound
			err = r.report(result)
		case ReportAborted:
			result.Outcome, result.Why = cluster.NotRewound, r.why
			err = r.report(result)
		case Remove:
			err = r.remove()
		}
		if err != nil {
			return r.results, err
		}
	}
}

// run is the state of one call of Run.
type run struct {
	writer
	trees   []*tree.Tree
	open    func(context.Context) ([]Past, func(), error) // nil once it has been tried
	began   time.Time                                     // of the attempt, if this is it
	why     string                                        // there is no patch
	results []cluster.RewindResult
}

// describe identifies the rewind that the volumes show: that of their patch, or else the pending one.
func (r *run) describe(found State) cluster.RewindResult {
	out := cluster.RewindResult{Number: r.Pending.Number, Attempt: r.Pending.Attempt, Grant: r.Pending.Grant}
	name := map[State]string{Committed: patchName, Applied: doneName}[found]
	if name == "" {
		return out
	}
	file, _ := inStaging(r.trees[0], name) // Find has just seen it
	if h, err := readPatch(r.trees[0], file, nil); err == nil {
		out.Number, out.Attempt, out.Files, out.Bytes = h.number, h.attempt, h.files, h.bytes
	} else if r.open != nil { // the pending rewind has not begun, so this is an older one
		return cluster.RewindResult{}
	}
	return out
}

func (r *run) unreported(result cluster.RewindResult) bool {
	for _, done := range r.results {
		if done.Attempt == result.Attempt {
			return false
		}
	}
	return result.Attempt != 0
}

// tryStage makes the one attempt. Whatever its error, the files decide what follows: a patch counts if it is there.
// A commit that only other replicas have cannot be reported as aborted, because removing the directory fails first.
func (r *run) tryStage() {
	open := r.open
	r.open, r.began = nil, time.Now()
	past, done, err := open(r.ctx)
	if err == nil {
		defer done()
		err = r.finish(r.stage(past))
	}
	if err != nil {
		r.why = err.Error()
	}
}

func (r *run) report(result cluster.RewindResult) error {
	if !r.began.IsZero() {
		result.TookMs = max(1, time.Since(r.began).Milliseconds())
	}
	result.Seq = r.last
	// The tenure that renamed the patch may have ended before its in-sync replicas had that on disk.
	if err := errors.Join(r.sync(), r.ctx.Err()); err != nil {
		return err
	}
	if err := r.Report(r.ctx, result); err != nil {
		return err
	}
	r.results = append(r.results, result)
	return nil
}
