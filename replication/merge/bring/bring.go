// Package bring carries out what package merge decides, with ordinary system calls on the mounted
// volume of the active. So all of it is replicated like the writes of any program.
//
// A merge keeps its plan, the count of its steps and the files that wait for a name in a directory
// of the volume itself. A volume keeps the order of operations, so every copy knows how far the
// merge came. The next merge of the set finishes the plan first, on whichever node. Each step may
// be repeated, and looks again at what it replaces: the service may be running.
//
// No path is handed to the kernel: each name is opened in its directory, and no link is followed.
package bring

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/merge"
)

// Options say what is merged into what.
type Options struct {
	Root    int // a descriptor of the volume's directory
	Set     *Set
	Choices merge.Choices
	Plan    bool // nothing is changed

	afterStep func() error // lets a test interrupt between a step and its count
}

// Result is what a merge did, or would do.
type Result struct {
	merge.Plan
	Before     bool     // all of the set was merged earlier
	Unfinished int      // steps that an interrupted merge has left; with Options.Plan nothing else is told
	Beside     []string // paths of files that were put beside ours
}

const (
	// mergedAttr is an attribute of the volume's root. It names the last sets that were merged whole.
	mergedAttr = "trusted.hanode-merged"
	mergedKept = 32
)

// ChoiceError says that a choice of the operator makes no sense.
type ChoiceError struct{ error }

// Merge brings a set back. After an error or a crash it may be called again.
func Merge(ctx context.Context, opt Options) (res Result, err error) {
	buf := make([]byte, 64<<10)
	n, err := unix.Fgetxattr(opt.Root, mergedAttr, buf)
	if err != nil && !errors.Is(err, unix.ENODATA) {
		return res, fmt.Errorf("cannot read the list of merged sets: %w", err)
	}
	merged := strings.Fields(string(buf[:max(n, 0)]))
	r := &run{Options: opt, volume: volume{root: opt.Root}}
	if err := r.desk.open(opt.Root, opt.Set.Name); err != nil {
		return res, err
	}
	defer r.desk.close()
	if res.Before = slices.Contains(merged, opt.Set.Name); res.Before {
		if !opt.Plan {
			err = r.desk.remove()
		}
		return res, err
	}
	if len(r.desk.Steps) > 0 {
		if res.Unfinished = max(1, len(r.desk.Steps)-len(r.desk.counted)); opt.Plan {
			return res, nil
		}
		if err := r.look(ctx); err != nil {
			return res, err
		}
		if err := r.finish(ctx, true); err != nil {
			return res, err
		}
	}
	if err := r.look(ctx); err != nil {
		return res, err
	}
	if res.Plan, err = merge.Decide(opt.Set.Theirs, &r.Ours, r.desk.Past, opt.Choices); err != nil {
		return res, ChoiceError{err}
	}
	if opt.Plan {
		return res, nil
	}
	if err := r.begin(ctx, &res.Plan); err != nil {
		return res, err
	}
	for _, id := range r.beside {
		if way := r.wayTo(id); way != nil {
			res.Beside = append(res.Beside, strings.Join(way, "/"))
		}
	}
	whole := true
	for _, c := range res.Changes {
		if c.Verdict != merge.Open && !r.desk.Past.Settled[c.Key] {
			c.Verdict, c.Collision = merge.Open, "modified in the volume during the merge"
		}
		whole = whole && c.Verdict != merge.Open
	}
	if whole {
		merged = append(merged[max(0, len(merged)+1-mergedKept):], opt.Set.Name)
		if err := unix.Fsetxattr(opt.Root, mergedAttr, []byte(strings.Join(merged, " ")), 0); err != nil {
			return res, fmt.Errorf("cannot mark the set as merged: %w", err)
		}
		err = r.desk.remove()
	}
	return res, errors.Join(err, unix.Fsync(opt.Root))
}

// run is one call of Merge.
type run struct {
	Options
	volume
	desk   desk
	made   map[merge.ID]merge.ID // by Step.File
	beside []merge.ID
}

// look reads the volume.
func (r *run) look(ctx context.Context) error {
	names, ids := r.Set.Theirs.Names(), map[merge.ID]bool{}
	for _, id := range r.desk.Past.Made {
		ids[id] = true
	}
	for _, id := range r.beside {
		ids[id] = true
	}
	return r.read(ctx, func(id merge.ID, name string) bool {
		return names[name] || ids[id] || r.Set.Theirs.Files[id] != nil
	})
}

// begin stores a plan and carries it out. All that it needs of the set is fetched first.
func (r *run) begin(ctx context.Context, p *merge.Plan) error {
	for _, s := range p.Steps {
		if s.Act == merge.Make || s.Act == merge.Rewrite {
			if _, err := r.Set.contentPath(s.Theirs); err != nil {
				return err
			}
		}
	}
	r.desk.Steps, r.desk.Keys = p.Steps, nil
	for _, c := range p.Changes {
		if c.Verdict != merge.Open {
			r.desk.Keys = append(r.desk.Keys, c.Key)
		}
	}
	if len(r.desk.Keys) == 0 {
		return nil
	}
	if err := r.desk.begin(); err != nil {
		return fmt.Errorf("cannot store the merge plan in the volume: %w", err)
	}
	r.Files[r.desk.id] = &merge.OurFile{At: merge.Slot{Dir: r.Ours.Root, Name: r.desk.name}}
	return r.finish(ctx, false)
}

// finish does the steps that are not counted yet, and notes what they have settled.
func (r *run) finish(ctx context.Context, resumed bool) error {
	d, left := &r.desk, map[merge.ID]bool{}
	r.made = map[merge.ID]merge.ID{}
	for i, s := range d.Steps {
		if i == len(d.counted) {
			// Names are never left half done at somebody's wish.
			if err := ctx.Err(); err != nil && (s.Act == merge.Make || s.Act >= merge.Replay) {
				return err
			}
			result, err := r.do(s)
			if err == nil && r.afterStep != nil {
				err = r.afterStep()
			}
			if resumed && result == overtaken && s.Act >= merge.Replay {
				result = torn
			}
			if resumed = false; err == nil {
				err = d.count(result)
			}
			if err != nil {
				return fmt.Errorf("merge step %d of %d failed for %q: %w", i+1, len(d.Steps), r.Set.Theirs.Files[s.Key].Path, err)
			}
		}
		switch result := d.counted[i]; {
		case s.Act == merge.Make:
			if r.made[s.File] = merge.ID(result); s.Stands {
				d.Past.Made[s.Theirs] = merge.ID(result)
			}
		case result == torn:
			d.Past.Torn[s.File], left[s.Key] = true, true
		case result == overtaken:
			left[s.Key] = true
		}
	}
	for _, key := range d.Keys {
		d.Past.Settled[key] = !left[key]
	}
	return d.end()
}
