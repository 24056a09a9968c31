package operator

import (
	"fmt"
	"slices"
	"time"
)

// restorePoint is a state of the volume that the judge can predict. The product took it at some instant between from
// and until, while one run was serving.
type restorePoint struct {
	when        string // as the commands take it
	run         *run
	from, until time.Time
}

// required is what the state has to contain: every write that was acknowledged before it.
func (j *judge) required(p restorePoint) []ack {
	return slices.DeleteFunc(j.history(p.run), func(a ack) bool { return a.Run == p.run.first().Run && !a.At.Before(p.from) })
}

// mismatch describes how a list of writes differs from a restore point. It is empty if they agree.
func (j *judge) mismatch(p restorePoint, found set) string {
	if missing := missingFrom(found, j.required(p)); len(missing) > 0 {
		return "it is missing " + describe(missing)
	}
	var extra []ack
	for name := range found {
		a, acked := j.acked[name]
		if acked && !p.run.found[name] && (a.Run != p.run.first().Run || a.Began.After(p.until)) {
			extra = append(extra, a)
		}
	}
	if len(extra) > 0 {
		return fmt.Sprintf("it has %s that did not exist then", describe(missingFrom(nil, extra)))
	}
	return ""
}

// predictable reports whether the run of a point acknowledged writes both before and after it.
func (p restorePoint) predictable() bool {
	return p.run.first().At.Before(p.from) && p.run.last().Began.After(p.until)
}

// seconds lists the whole seconds whose state is certain. A second whose later writes were lost is left out, because
// a time refers to the stream that has survived.
func (j *judge) seconds() (points []restorePoint) {
	current := j.current()
	for _, r := range j.runs {
		for i, a := range r.acks[1:] {
			second := a.Began.Truncate(time.Second)
			if (r == current || current.found[a.name()]) && second.After(r.acks[i].Began) && second.After(r.first().At) {
				points = append(points, restorePoint{second.UTC().Format(time.RFC3339), r, second, second})
			}
		}
	}
	return points
}

// rewind is a "rewind to" that may have taken effect. From then on, a run may find exactly its restore point.
type rewind struct {
	point       restorePoint
	from, until time.Time // until is zero until the service has been seen serving afterwards
	keeps       set
	revives     set // the part of keeps that the service did not have at from
}

// expectRewind is called before the command.
func (j *judge) expectRewind(p restorePoint, now time.Time) *rewind {
	w := &rewind{point: p, from: now, keeps: set{}, revives: set{}}
	current := j.current()
	for _, a := range j.required(p) {
		w.keeps[a.name()] = true
		w.revives[a.name()] = a.Run != current.first().Run && !current.found[a.name()]
	}
	j.rewinds = append(j.rewinds, w)
	return w
}

// cancelRewind is called when the product has refused the command.
func (j *judge) cancelRewind(w *rewind) {
	j.rewinds = slices.DeleteFunc(j.rewinds, func(x *rewind) bool { return x == w })
}

// endRewinds is called when the service is serving. Later writes are not discarded by a rewind that it has restarted after.
func (j *judge) endRewinds(now time.Time) {
	for _, w := range j.rewinds {
		if w.until.IsZero() && (j.current().first().Began.After(w.from) || now.Sub(w.from) > 2*patience) {
			w.until = j.current().first().Began
			if w.until.Before(w.from) {
				w.until = w.from
			}
		}
	}
}

// discards reports whether a rewind may have removed a write from all replicas. The archives then have it, which the audit does not count.
func (w *rewind) discards(a ack) bool {
	return !w.keeps[a.name()] && (w.until.IsZero() || a.Began.Before(w.until))
}

// discarded reports whether a rewind that was requested after an instant may have removed a write.
func (j *judge) discarded(a ack, after time.Time) bool {
	return slices.ContainsFunc(j.rewinds, func(w *rewind) bool { return w.from.After(after) && w.discards(a) })
}

// present is what the next run has to find if no pending rewind takes effect.
func (j *judge) present() []ack {
	return slices.DeleteFunc(j.history(j.current()), func(a ack) bool { return j.gone[a.name()] })
}

// isRewound reports whether some writes are exactly the restore point of a pending rewind.
func (j *judge) isRewound(have set) bool {
	return slices.ContainsFunc(j.rewinds, func(w *rewind) bool {
		return w.from.After(j.current().first().Began) && j.mismatch(w.point, have) == ""
	})
}

// startsAt reports whether a run began with exactly the restore point of a rewind.
func (j *judge) startsAt(r *run, w *rewind) bool {
	return r.first().At.After(w.from) && j.mismatch(w.point, r.found) == ""
}

// pendingAfter reports whether the rewind can explain the start that follows a run. It explains only one.
func (w *rewind) pendingAfter(old *run) bool {
	return w.until.IsZero() || old.first().Began.Before(w.until)
}

// writtenAt is when a write last entered the volume. A stated loss covers a write that a recent rewind has brought back.
func (j *judge) writtenAt(a ack, before time.Time) time.Time {
	at := a.At
	for _, w := range j.rewinds {
		if w.revives[a.name()] && w.from.Before(before) {
			at = before
			if !w.until.IsZero() && w.until.Before(before) {
				at = w.until
			}
		}
	}
	return at
}
