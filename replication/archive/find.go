package archive

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/hanode/hanode/replication/delta"
)

// Find lists the latest changes of a path. It steps back through the restore points, and reads no file content.
func (a *Archive) Find(ctx context.Context, volume uint8, path []string, limit int) (h History, err error) {
	// Two views of the same state. older is taken back to each restore point, and newer follows one point behind.
	var newer *Snapshot
	back := walker{a: a}
	older, err := a.Open(ctx, delta.When{})
	if errors.As(err, new(pause)) {
		older, newer, err = back.beginInMemory()
	} else if err == nil {
		back.at = older.Point.Place
		if newer, err = a.Open(ctx, delta.AtPosition(older.Point.Pos)); err != nil {
			older.Close()
		}
	}
	if err != nil {
		return h, err
	}
	defer older.Close()
	defer newer.Close()
	a.mu.Lock()
	points := slices.Clone(a.points)
	a.mu.Unlock()
	_, n, err := delta.Lookup(newer, volume, path)
	h.Exists = n != nil
	for i := len(points) - 1; i >= 0 && err == nil && ctx.Err() == nil; i-- {
		sections, ok := back.to(points[i].Place)
		if !ok {
			break
		}
		if len(sections) == 0 {
			continue
		}
		older.revert(sections)
		var c Change
		if c, err = changeOf(older, newer, sections, volume, path); c.Kind != "" {
			if h.More = len(h.Changes) == limit; h.More {
				break
			}
			c.Before = points[i].Found()
			h.Changes = append(h.Changes, c)
		}
		newer.revert(sections)
	}
	if err == nil {
		err = ctx.Err()
	}
	return h, err
}

// walker reads sections from the newest to the oldest.
type walker struct {
	a     *Archive
	at    delta.Place
	index *index // of the file at.File
}

// beginInMemory starts at the latest state of an archive that cannot flush. The snapshots have its names and attributes, but not its content.
func (w *walker) beginInMemory() (older, newer *Snapshot, err error) {
	a := w.a
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.damage.frozen(); err != nil {
		return nil, nil, err
	}
	if w.at.File = a.st.NextFile; !a.written {
		w.at.Section, w.index = len(a.pending.sections), &index{sections: slices.Clone(a.pending.sections)}
	}
	open := func() *Snapshot {
		s := a.newSnapshot(delta.Found{Place: delta.Place{File: a.st.NextFile}})
		for r, n := range a.pending.Inodes() {
			s.layer.PutInode(r, n)
		}
		for name, id := range a.pending.Entries {
			s.layer.PutEntry(name, id)
		}
		a.register(s)
		return s
	}
	return open(), open(), nil
}

// to returns the sections between a place and the previous one, newest first. ok is false if a file has expired or is damaged.
func (w *walker) to(p delta.Place) (sections []section, ok bool) {
	for w.at.File > p.File || w.at.File == p.File && w.at.Section > p.Section {
		previous := w.at.Section == 0
		if previous {
			w.at.File, w.index = w.at.File-1, nil
		}
		if w.index == nil {
			var err error
			if w.index, err = w.a.index(w.at.File); err != nil {
				return nil, false
			}
		}
		if previous {
			w.at.Section = len(w.index.sections)
		}
		w.at.Section--
		sections = append(sections, w.index.sections[w.at.Section])
	}
	return sections, true
}

// revert takes the names and attributes of a snapshot further back.
func (s *Snapshot) revert(newestFirst []section) {
	s.a.view.Lock()
	defer s.a.view.Unlock()
	if s.err != nil {
		return
	}
	for _, sec := range newestFirst {
		for _, o := range sec.inodes {
			s.layer.PutInode(o.Ref, o.was)
		}
		for _, o := range sec.entries {
			s.layer.PutEntry(o.Name, o.was)
		}
	}
}

func changeOf(older, newer delta.State, between []section, volume uint8, path []string) (Change, error) {
	wasRef, was, err := delta.Lookup(older, volume, path)
	if err != nil {
		return Change{}, err
	}
	isRef, is, err := delta.Lookup(newer, volume, path)
	switch {
	case err != nil || was == nil && is == nil:
		return Change{}, err
	case was == nil:
		return Change{Kind: "created", Size: -1}, nil
	}
	c := Change{Size: was.Size}
	switch {
	case is == nil:
		c.Kind = "deleted"
		names, err := newer.Names(wasRef)
		if err != nil {
			return c, err
		}
		for _, name := range names {
			dir, ok := delta.PathOf(newer, name.Dir)
			to := append(dir, name.Name)
			if before, _, _ := delta.Lookup(older, volume, to); ok && before != wasRef { // otherwise it is another hard link
				c.Kind, c.MovedTo = "moved", joinPath(to)
				break
			}
		}
	case isRef != wasRef:
		c.Kind = "replaced"
	case is.Mtime != was.Mtime || is.Size != was.Size || is.Content != was.Content || is.Ctime != was.Ctime && overwrites(between, is.Content):
		c.Kind = "modified"
	case !is.SameAccess(was) || is.Ctime != was.Ctime:
		c.Kind = "attributes"
	}
	return c, nil
}

// overwrites reports whether a content has changed in the sections. A program can set the mtime back.
func overwrites(sections []section, content uint64) bool {
	return slices.ContainsFunc(sections, func(s section) bool {
		return slices.ContainsFunc(s.blocks, func(b oldBlock) bool { return b.Content == content })
	})
}

func joinPath(path []string) string { return strings.Join(path, "/") }
