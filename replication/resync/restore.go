package resync

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication"
)

// Compared is how a file of a set stands to the present volume.
type Compared struct {
	AsideFile
	Now   string `json:"now"`   // "equal", "content differs", "gone", "not kept", …
	First int64  `json:"first"` // the first byte that differs
}

func (f *AsideFile) content(dir, set string) string {
	return filepath.Join(dir, set, "files", fmt.Sprint(f.Number), fmt.Sprintf("%016x", uint64(f.ID)))
}

// DiffPage is one page of a comparison.
type DiffPage struct {
	Files []Compared `json:"files"`
	Next  int64      `json:"next"` // cursor of the next page; 0 after the last one
}

// Diff compares one page of a set with the trees as they are now. Cursor 0 is the first page.
func Diff(ctx context.Context, dir, set string, cursor int64, trees []*Tree) (page DiffPage, err error) {
	return DiffWith(ctx, dir, set, cursor, func(f *AsideFile) *Tree {
		if int(f.Number) > len(trees) || f.Number == 0 {
			return nil
		}
		return trees[f.Number-1]
	})
}

// DiffWith is Diff for a service whose volumes may have changed since the set was made. treeOf returns nil for a removed volume.
func DiffWith(ctx context.Context, dir, set string, cursor int64, treeOf func(*AsideFile) *Tree) (page DiffPage, err error) {
	s, err := Summarize(dir, set)
	if err != nil {
		return page, err
	}
	files, next, err := s.Page(cursor)
	if err != nil {
		return page, err
	}
	for _, f := range files {
		c := Compared{AsideFile: f}
		if t := treeOf(&f); t == nil {
			c.Now = "its volume no longer exists"
		} else if c.Now, c.First, err = compare(ctx, &f, f.content(dir, set), t); err != nil {
			return page, fmt.Errorf("cannot compare file id %x of set %s: %w", uint64(f.ID), set, err)
		}
		page.Files = append(page.Files, c)
	}
	page.Next = next
	return page, nil
}

func compare(ctx context.Context, f *AsideFile, kept string, t *Tree) (now string, first int64, err error) {
	i, err := t.Inode(f.ID)
	switch {
	case gone(err) && f.Kind == kindAbsent:
		return "absent on both sides", 0, nil
	case gone(err):
		return "gone", 0, nil
	case err != nil:
		return "", 0, err
	case kindText(i.Type) != f.Kind:
		return "type changed from " + f.Kind + " to " + kindText(i.Type), 0, nil
	case f.Omitted != "":
		return "content not saved: " + f.Omitted, 0, nil
	case !f.Kept && (i.Target != f.Target || i.Stat.Mode&0o7777 != f.Mode || i.Stat.UID != f.UID || i.Stat.GID != f.GID):
		return "attributes differ", 0, nil
	case !f.Kept:
		return "equal", 0, nil
	}
	old, err := os.Open(kept)
	if err != nil {
		return "", 0, err
	}
	defer old.Close()
	cur, err := t.OpenFile(f.ID)
	if err != nil {
		return "", 0, err
	}
	defer cur.Close()
	at, err := firstDifference(ctx, old, cur, max(f.Size, i.Stat.Size))
	switch {
	case err != nil:
		return "", 0, err
	case at >= 0 || f.Size != i.Stat.Size:
		return fmt.Sprintf("content differs: %d bytes in the set, %d in the volume", f.Size, i.Stat.Size), max(at, 0), nil
	case i.Stat.Mode&0o7777 != f.Mode || i.Stat.UID != f.UID || i.Stat.GID != f.GID:
		return "attributes differ", 0, nil
	}
	return "equal", 0, nil
}

// nextData is where the data goes on from off; size: nowhere.
func nextData(f seeker, off, size int64) int64 {
	at, err := f.Seek(off, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return size
	} else if err != nil {
		return off
	}
	return min(at, size)
}

// firstDifference compares two files as if they went on with zeros; -1: they are equal.
func firstDifference(ctx context.Context, a, b seeker, size int64) (int64, error) {
	x, y := make([]byte, min(size, 1<<20)), make([]byte, min(size, 1<<20))
	for off := int64(0); off < size; {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		if off = min(nextData(a, off, size), nextData(b, off, size)); off == size {
			break
		}
		n := min(int64(len(x)), size-off)
		for _, r := range []struct {
			f seeker
			b []byte
		}{{a, x[:n]}, {b, y[:n]}} {
			k, err := r.f.ReadAt(r.b, off)
			if err != nil && err != io.EOF {
				return 0, err
			}
			clear(r.b[k:])
		}
		if !bytes.Equal(x[:n], y[:n]) {
			for i := range n {
				if x[i] != y[i] {
					return off + i, nil
				}
			}
		}
		off += n
	}
	return -1, nil
}

// Restored is a file of a set that was written to a path.
type Restored struct {
	AsideFile
	To string `json:"to"`
}

// Restore copies the kept content of a file to a path that does not exist, or under its own name into a directory that does: into the mounted volume, from where it is
// replicated like any file, or elsewhere.
// which is one of the file's paths, as "VOLUME:PATH" or PATH, or its id in hexadecimal.
func Restore(ctx context.Context, dir, set, which, to string) (r Restored, err error) {
	s, err := Summarize(dir, set)
	if err != nil {
		return r, err
	}
	volume, _, qualified := strings.Cut(which, ":")
	var found []AsideFile
	var removed []string // the volumes that may have the file, but whose paths the set does not know
	err = s.eachFile(func(f AsideFile) {
		if f.Kind == kindUnknownVolume && !slices.Contains(removed, f.Volume) && (!qualified || volume == f.Volume) {
			removed = append(removed, f.Volume)
		}
		if fmt.Sprintf("%x", uint64(f.ID)) == which || slices.Contains(f.Paths, which) || slices.ContainsFunc(f.Paths, func(p string) bool { return f.Volume+":"+p == which }) {
			found = append(found, f)
		}
	})
	switch {
	case err != nil:
		return r, err
	case len(found) == 0 && len(removed) > 0:
		return r, fmt.Errorf("set %s does not contain %q: run `hanode volume divergent diff` to list its files. The files of removed volumes (%s) stayed in their "+
			"backing directories on the node of the set: get them with `hanode volume release`, or look where they were released to", set, which, strings.Join(removed, ", "))
	case len(found) == 0:
		return r, fmt.Errorf("set %s does not contain %q: run `hanode volume divergent diff` to list its files", set, which)
	case len(found) > 1:
		return r, fmt.Errorf("set %s contains %d files with the path %q: specify one by its id (%x, %x, …)", set, len(found), which, uint64(found[0].ID), uint64(found[1].ID))
	case !found[0].Kept:
		why := cmp.Or(found[0].Omitted, "it is not a regular file ("+found[0].Kind+")")
		return r, fmt.Errorf("the content of %q was not saved: %s. The operations on it are recorded in %s", which, why, filepath.Join(dir, set, recordsName))
	}
	f := found[0]
	if st, err := os.Stat(to); err == nil && st.IsDir() {
		name := fmt.Sprintf("%x", uint64(f.ID))
		if len(f.Paths) > 0 {
			name = path.Base(f.Paths[len(f.Paths)-1])
		}
		to = filepath.Join(to, name)
	}
	r = Restored{f, to}
	src, err := os.Open(f.content(dir, set))
	if err != nil {
		return r, err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, os.ErrExist) {
		return r, fmt.Errorf("%s already exists and will not be overwritten: choose another destination", to)
	} else if err != nil {
		return r, err
	}
	err = fill(ctx, dst, src, &f)
	if cerr := dst.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return r, fmt.Errorf("cannot restore %q, so %s is incomplete: %w", which, to, err)
	}
	return r, nil
}

func fill(ctx context.Context, dst, src *os.File, f *AsideFile) error {
	if _, err := copySparse(ctx, dst, src, f.Size); err != nil {
		return err
	}
	if err := dst.Chown(int(f.UID), int(f.GID)); err != nil {
		return err
	}
	if err := unix.Fchmod(int(dst.Fd()), f.Mode); err != nil {
		return err
	}
	sec, nsec := replication.SplitTime(f.Mtime)
	at := unix.Timespec{Sec: sec, Nsec: int64(nsec)}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, dst.Name(), []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW); err != nil { // os.Chtimes ends in 2262
		return fmt.Errorf("cannot set the timestamps: %w", err)
	}
	return dst.Sync()
}

// Discard removes a set for good: the operator has taken from it what was wanted.
func Discard(dir, set string) error {
	s, err := Summarize(dir, set)
	if err != nil {
		return err
	}
	defer summaries.Delete(s.listing)
	away := filepath.Join(dir, asideTmp+"-discarded")
	if err := os.RemoveAll(away); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(dir, set), away); err != nil { // at once: it is never half there
		return err
	}
	if err := os.RemoveAll(away); err != nil {
		return err
	}
	return smallfile.SyncDir(dir)
}

// kindAbsent is the stored kind of a file that did not exist when its divergent set was saved.
const kindAbsent = "not here" // released name
