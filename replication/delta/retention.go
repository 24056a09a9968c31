package delta

import (
	"math"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

// File describes a delta file. Files can be deleted only from the oldest on.
type File struct {
	No      uint64
	Bytes   int64         // including the contents in Freed
	Ended   time.Duration // running time of the recorder
	Freed   []uint64      `json:",omitempty"` // contents that are deleted with the file
	Volumes int64         `json:",omitempty"` // disk space of the volumes before its deletions
}

// NoFile is the oldest needed file if none is needed.
const NoFile = math.MaxUint64

const (
	// Recent is the time within which changes count as one accident, and that an operator gets to react to it.
	Recent = time.Hour
	// Grace is how long another program may fill the disk before that costs restore points.
	Grace = time.Minute
	// Stalled is how long a rewind may write nothing before the limits apply again.
	Stalled = 10 * time.Minute
	// calm is how long the write rate has to stay lower to end a Pressure.
	calm = 15 * time.Minute
)

// Staging is what the disk of a replica shows of a rewind.
type Staging struct {
	Present bool              // there is a staging directory
	Source  *cluster.Position // the restore point from which its patch is applied, if that is in place
	Err     error             // why the replica or the patch cannot be read
}

// NeedsArchive reports whether the rewind may be impossible to finish without the archive (R10).
func (s Staging) NeedsArchive() bool { return s.Source != nil || s.Err != nil }

// Needs is NeedsArchive for one restore point.
func (s Staging) Needs(p Point) bool { return s.Err != nil || s.Source != nil && *s.Source == p.Pos }

// OldestFile returns the oldest file that must not be deleted. An archive that lists no point may only be damaged, and keeps all.
func (s Staging) OldestFile(t Timeline) uint64 {
	if !s.NeedsArchive() {
		return NoFile
	}
	if len(t) == 0 {
		return 0
	}
	if i := slices.IndexFunc(t, s.Needs); i >= 0 {
		return t[i].File
	}
	return NoFile
}

// Retention is everything that decides which restore points an archive deletes.
type Retention struct {
	Files           []File
	History, Mirror int64 // bytes
	Now, Keep       time.Duration

	Point, Bookmark, Open uint64 // the oldest file that a restore point, a bookmark and an open snapshot need
	Source                uint64 // see Staging.OldestFile

	MaxSize     int64
	DefaultSize bool // the operator has not chosen MaxSize

	Free, MinFree int64
	Need          int64         // what the recorder is about to write
	LowFor        time.Duration // how long Free has been below MinFree
	Shared        bool          // a volume is on the same file system
	Writing       bool          // the service has written during that time

	Pressure  Pressure
	Rewinding bool // the replica has a staging directory, and the rewind has not stalled
	Rewound   bool // that was so within Recent, so the operator may yet choose an earlier point
}

// Pressure is a period of running time that began with a pause for a mass change, and in which the disk has held little more
// than Recent of history, or less. Once it has lasted for Recent, the writes count as a steady load.
type Pressure struct{ Since, Until time.Duration }

// PressureAfter returns the Pressure for the next decision, once v is carried out.
func (r Retention) PressureAfter(v Verdict) Pressure {
	paused := v.Missing > 0 && v.Kept == ForMassChange
	rolling := v.Early != 0 && v.Delete > 0 && r.Now-r.Files[v.Delete-1].Ended < Recent+calm
	switch {
	case r.Now < r.Pressure.Until && (paused || rolling):
		return Pressure{r.Pressure.Since, r.Now + calm}
	case paused:
		return Pressure{r.Now, r.Now + calm}
	}
	return r.Pressure
}

// Cause is why restore points are deleted early, or are kept although they are in the way.
type Cause int

const (
	OverMaxSize Cause = iota + 1
	BelowMinFree
	ForRecording

	ForSnapshot
	ForBookmark
	ForMassChange
	ForGrace
	ForRewind
	ForRetry
	ForSource
)

// Verdict is what an archive does about its disk space.
type Verdict struct {
	Delete      int  // number of files
	DropMirror  bool // the last resort for a volume on the same file system
	Early, Kept Cause
	Missing     int64 // if positive, the recorder pauses until that much more is free
}

// Decide applies keep, max_size and min_free. It deletes nothing for min_free unless that frees enough.
func (r Retention) Decide() (v Verdict) {
	if r.Rewinding { // it needs its restore point and its undo, even if its own patch fills the disk (R10)
		return Verdict{Kept: ForRewind, Missing: max(r.MinFree+r.Need-r.Free, 0)}
	}
	for len(r.Files) > 0 {
		f := &r.Files[0]
		due := f.No < r.Point || r.Now-f.Ended >= r.Keep
		if !due && r.History <= r.MaxSize {
			break
		}
		if v.Kept = r.pinned(due); v.Kept == 0 && !due && r.mayExceed() {
			v.Kept = ForMassChange
		} else if v.Kept == 0 && !due && r.Rewound {
			v.Kept = ForRetry
		}
		if v.Kept != 0 {
			break
		}
		if !due {
			v.Early = OverMaxSize
		}
		r.drop(&v)
	}
	if v.Missing = max(r.MinFree+r.Need-r.Free, 0); v.Missing == 0 {
		return v
	}
	lasting := r.LowFor >= Grace || r.Shared && r.Writing

	after, freed := r, Verdict{Delete: v.Delete, Early: ForRecording}
	if r.Free < r.MinFree {
		freed.Early = BelowMinFree
	}
	for v.Kept = 0; len(after.Files) > 0 && after.Free < r.MinFree+r.Need; after.drop(&freed) {
		if v.Kept = after.pinned(false); v.Kept == 0 && after.beforeMassChange() {
			v.Kept = ForMassChange
		}
		if v.Kept != 0 {
			break
		}
	}
	switch missing := r.MinFree + r.Need - after.Free; {
	case missing > 0:
		v.Missing = missing
	case lasting || r.MinFree-r.Free <= r.History/20: // an archive that fills its disk is often slightly below
		return freed
	default:
		v.Kept = ForGrace
	}

	// The disk is about to be full, and the live data comes first.
	reserve, all := r.MinFree/2, r.History
	if r.Shared {
		all += r.Mirror
	}
	if lasting && r.Free < reserve && r.Free+all >= reserve {
		for len(r.Files) > 0 && r.Free < reserve && r.Files[0].No < r.Source {
			r.drop(&v)
			v.Early = BelowMinFree
		}
		if r.Source == NoFile {
			v.DropMirror, v.Early, v.Kept = r.Shared && r.Free < reserve, BelowMinFree, 0
		}
		v.Missing = max(r.MinFree+r.Need-r.Free, 0)
	}
	return v
}

func (r *Retention) drop(v *Verdict) {
	r.Free, r.History, r.Files = r.Free+r.Files[0].Bytes, r.History-r.Files[0].Bytes, r.Files[1:]
	v.Delete++
}

// pinned returns what the operator has done to keep the oldest file.
func (r *Retention) pinned(due bool) Cause {
	switch no := r.Files[0].No; {
	case no >= r.Source:
		return ForSource
	case no >= r.Bookmark && !due:
		return ForBookmark
	case no >= r.Open:
		return ForSnapshot
	}
	return 0
}

// volumes returns the size of the data at the oldest file. Older versions did not record it.
func (r *Retention) volumes() int64 {
	if size := r.Files[0].Volumes; size > 0 {
		return size
	}
	return r.Mirror
}

// mayExceed reports whether the oldest file stays although the history exceeds max_size. One deletion or rewrite of all data
// does not count against the limit. If the operator has set the limit, that applies only to a sudden change.
func (r *Retention) mayExceed() bool {
	began, fits := r.Files[0].Ended, r.History <= r.MaxSize+r.volumes()
	if r.DefaultSize {
		return fits || r.Now-began < Recent
	}
	var burst int64
	for i := 0; fits && i < len(r.Files) && r.Files[i].Ended-began < Recent; i++ {
		burst += r.Files[i].Bytes
	}
	return min(burst, r.volumes()) > r.MaxSize/2
}

// beforeMassChange reports whether the whole history is one recent change to much of the data. More than that is the
// ordinary turnover of a busy service, for which the recorder does not pause. So is a load that has outlasted one pause.
func (r *Retention) beforeMassChange() bool {
	size := r.volumes()
	steady := r.Now < r.Pressure.Until && r.Now-r.Pressure.Since >= Recent
	return !steady && r.Now-r.Files[0].Ended < Recent && r.History >= size/10 && r.History <= size+size/4
}

// PauseEnds returns the running time at which a pause for a mass change may end.
func (r Retention) PauseEnds(v Verdict) time.Duration {
	return min(r.Files[v.Delete].Ended, r.PressureAfter(v).Since) + Recent
}

// FirstMissing returns a restore point that another archive of the same history does not have, or nil.
// It ignores the seconds after until, and points that neither a time nor a bookmark selects.
func (t Timeline) FirstMissing(ranges []Range, bookmarks []Found, until int64) *Point {
	for i := range t {
		p := &t[i]
		has := func(r Range) bool {
			within := r.First.Compare(p.Pos) <= 0 && p.Pos.Compare(r.Last) <= 0
			return r.Diverged == p.Diverged && (within || !p.Diverged && r.From <= p.Until && p.Until <= r.Until)
		}
		if p.Bookmark != "" && !slices.ContainsFunc(bookmarks, func(f Found) bool { return f.Pos == p.Pos }) ||
			p.timed() && (p.Until <= until || p.Diverged) && !slices.ContainsFunc(ranges, has) {
			return p
		}
	}
	return nil
}
