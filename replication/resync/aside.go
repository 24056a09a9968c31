package resync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/tree"
)

// A set holds operations that one copy has and nobody else will have, because the group went on without them. It is a directory
// <epoch>-<generation>-<time> under divergent/ of the service's first volume:
//
//	listing               one line "hanode divergent 1 crc32c=…", then JSON: what happened to which file
//	journal               the records, one behind the other
//	files/VOLUME/ID       the content that each regular file they touch had when the set was made, holes kept
//
// It gets its name when it is complete and durable.
const (
	listingName = "listing"
	recordsName = "journal"
	listingHead = "hanode divergent 1 crc32c="
	asideTmp    = ".making"
)

// AsideOptions say what is set aside.
type AsideOptions struct {
	Dir      string // divergent/
	Journal  *journal.Journal
	From, To uint64 // sequences, both included; those before the journal's first are counted as lost
	Trees    []*Tree
	Names    []string              // of the volumes
	Changes  journal.VolumeChanges // of the volumes, if the records may precede one
	Most     int64                 // bytes of content kept in all; what does not fit is listed as omitted; 0: 10 GiB. Records are always kept
	Now      time.Time
	Why      string

	Excludes replication.Guarantee // see Set
	// Omit returns why the files of a volume need not be copied, or "". It may be nil.
	Omit func(volume uint8) string
	// Required reports whether the files of a volume must be copied even beyond Most. It may be nil.
	Required func(volume uint8) bool
	Room     int64 // bytes that the required files may take if they exceed Most
}

// TooLarge is the error for required files that do not fit into a set.
type TooLarge struct{ Need, Room int64 }

func (e *TooLarge) Error() string {
	return fmt.Sprintf("the files take %d bytes, but only %d are allowed", e.Need, e.Room)
}

// Set is one that was set aside.
type Set struct {
	Name       string           `json:"name"`
	From       cluster.Position `json:"from"`
	To         cluster.Position `json:"to"`
	Made       time.Time        `json:"made"`
	Why        string           `json:"why"`
	Operations int              `json:"operations"`
	Records    int64            `json:"records_bytes"`
	Kept       int64            `json:"kept_bytes"`
	Omitted    int              `json:"omitted"` // files whose content was not kept
	Files      []AsideFile      `json:"files"`

	// Quiet is a time after which no file without AtFork was changed before the fork; 0: not known.
	Quiet int64 `json:"quiet,omitempty"`
	// Span is the time from the first operation to the last.
	Span time.Duration `json:"span,omitempty"`
	// Lost counts the operations between the fork and From, which the journal no longer had.
	Lost uint64 `json:"lost,omitempty"`
	// Excludes is the class of writes of which the set is proven to contain none.
	Excludes replication.Guarantee `json:"excludes,omitempty"`
	// LeftIn names the removed volumes whose backing directories have required files of this set.
	LeftIn []string `json:"left_in,omitempty"`
}

// AsideFile is one inode that the operations touch.
type AsideFile struct {
	Volume     string         `json:"volume"`
	Number     uint8          `json:"number"`
	ID         FileID         `json:"id"`
	Paths      []string       `json:"paths"` // in the tree as it was, and as the operations made them
	Kind       string         `json:"kind"`
	Mode       uint32         `json:"mode"`
	UID        uint32         `json:"uid"`
	GID        uint32         `json:"gid"`
	Size       int64          `json:"size"`
	Mtime      int64          `json:"mtime"`
	Target     string         `json:"target,omitempty"`
	Operations map[string]int `json:"operations"`
	Kept       bool           `json:"kept"`
	Omitted    string         `json:"omitted,omitempty"` // why the content was not kept
	AtFork     int64          `json:"at_fork,omitempty"` // its change time at the fork; 0: see Set.Quiet
}

type fileKey struct {
	volume uint8
	id     FileID
}

type aside struct {
	opt   AsideOptions
	dir   string
	set   Set
	began int64 // time of the first operation
	files map[fileKey]*AsideFile
}

// SetAside keeps the records From to To and the present content of every file that they touch. After nil all of it is durable; after an error nothing may be taken
// away from the copy. If the same records were set aside before, as before a crash, that set is returned.
func SetAside(ctx context.Context, opt AsideOptions) (Set, error) {
	if opt.Most == 0 {
		opt.Most = 10 << 30
	}
	s, err := setAside(ctx, opt)
	if err != nil {
		return s, fmt.Errorf("cannot save operations %d to %d as divergent writes in %s: %w. They remain in this replica, and no other node has them. Free up disk space there, or check the disk", opt.From, opt.To, opt.Dir, err)
	}
	return s, nil
}

func setAside(ctx context.Context, opt AsideOptions) (Set, error) {
	if err := os.Mkdir(opt.Dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return Set{}, err
	}
	a := &aside{opt: opt, dir: filepath.Join(opt.Dir, asideTmp), files: map[fileKey]*AsideFile{}}
	if err := os.RemoveAll(a.dir); err != nil { // an earlier attempt
		return Set{}, err
	}
	if err := os.Mkdir(a.dir, 0o700); err != nil {
		return Set{}, err
	}
	if first := opt.Journal.First(); opt.From < first {
		a.set.Lost, a.opt.From = first-opt.From, first
		opt.Why += fmt.Sprintf("; %d earlier operations were no longer in the journal and are lost, so files changed only by those operations were not saved", a.set.Lost)
	}
	if err := a.records(ctx); err != nil {
		return Set{}, err
	}
	sets, err := Summaries(opt.Dir)
	if err != nil {
		return Set{}, err
	}
	for _, s := range sets {
		if s.From == a.set.From && s.To == a.set.To {
			if err := os.RemoveAll(a.dir); err != nil {
				return Set{}, err
			}
			return ReadSet(opt.Dir, s.Name)
		}
	}
	if err := a.checkRoom(); err != nil {
		return Set{}, errors.Join(err, os.RemoveAll(a.dir))
	}
	a.noteFork()
	if err := a.paths(ctx); err != nil {
		return Set{}, err
	}
	for _, k := range slices.SortedFunc(maps.Keys(a.files), func(x, y fileKey) int {
		return cmp.Or(cmp.Compare(x.volume, y.volume), cmp.Compare(x.id, y.id))
	}) {
		if err := a.keep(ctx, k, a.files[k]); err != nil {
			return Set{}, err
		}
		a.set.Files = append(a.set.Files, *a.files[k])
	}
	a.set.Made, a.set.Why, a.set.Excludes = opt.Now.UTC(), opt.Why, opt.Excludes
	a.set.Name = fmt.Sprintf("%d-%d-%s", a.set.From.Epoch, a.set.From.Gen, a.set.Made.Format("20060102T150405.000Z"))
	if err := a.finish(); err != nil {
		return Set{}, err
	}
	return a.set, nil
}

// records copies the journal's part and notes what it touches.
func (a *aside) records(ctx context.Context) error {
	r, err := a.opt.Journal.Read(a.opt.From)
	if err != nil {
		return err
	}
	defer r.Close()
	r.AcceptOutlines() // the set has the current content of the files
	out, err := os.OpenFile(filepath.Join(a.dir, recordsName), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	buf := make([]byte, 1<<20)
	for next := a.opt.From; next <= a.opt.To; {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, err := r.Next(buf)
		if err != nil {
			return err
		}
		n := 0
		for n < len(b) && next <= a.opt.To {
			var op replication.Op
			h, err := replication.Parse(b[n:], &op)
			if err != nil && !(errors.Is(err, replication.ErrUnknown) && h.Skip) {
				return fmt.Errorf("record %d: %w", next, err)
			}
			if a.set.Operations++; a.set.Operations == 1 {
				a.set.From = h.Pos
			}
			a.set.To = h.Pos
			if err == nil && a.renumber(&op, h.Pos.Epoch) {
				record, err := replication.AppendRecord(nil, h.Pos, &op)
				if err != nil || len(record) != h.Len {
					return fmt.Errorf("cannot renumber record %d: %w", next, cmp.Or(err, replication.ErrFormat))
				}
				copy(b[n:], record)
			}
			a.note(&op)
			n, next = n+h.Len, next+1
		}
		if _, err := out.Write(b[:n]); err != nil {
			return err
		}
		a.set.Records += int64(n)
	}
	return out.Sync()
}

// note takes down which files an operation touches.
func (a *aside) note(op *replication.Op) {
	if op.Kind == replication.Mark || op.Volume == 0 {
		return
	}
	if at := op.ChangeTime(); at > 0 {
		a.began = cmp.Or(a.began, at)
		a.set.Span = max(a.set.Span, time.Duration(at-a.began))
	}
	for _, id := range [...]FileID{op.ID, op.Before} {
		if id == 0 {
			continue
		}
		f := a.files[fileKey{op.Volume, id}]
		if f == nil {
			f = &AsideFile{Number: op.Volume, ID: id, Operations: map[string]int{}}
			if int(op.Volume) <= len(a.opt.Names) {
				f.Volume = a.opt.Names[op.Volume-1]
			}
			a.files[fileKey{op.Volume, id}] = f
		}
		f.Operations[op.Kind.String()]++
	}
	f := a.files[fileKey{op.Volume, op.ID}]
	if t := a.tree(op.Volume); t != nil && f != nil {
		if op.Name != "" && op.Parent != 0 {
			f.addPath(path.Join(pathOf(t, op.Parent), op.Name))
		}
		if op.NewName != "" {
			f.addPath(path.Join(pathOf(t, op.NewParent), op.NewName))
		}
	}
}

// morePaths bounds the paths that are listed of one file.
const morePaths = 16

func (f *AsideFile) addPath(p string) {
	if len(f.Paths) < morePaths && !slices.Contains(f.Paths, p) {
		f.Paths = append(f.Paths, p)
	}
}

func (a *aside) tree(volume uint8) *Tree {
	if volume == 0 || int(volume) > len(a.opt.Trees) {
		return nil
	}
	return a.opt.Trees[volume-1]
}

// nameQuickly gives a file its path without a walk. It says false if a walk may find more.
func (a *aside) nameQuickly(f *AsideFile) bool {
	t := a.tree(f.Number)
	s, err := t.Stat(f.ID)
	if err != nil || s.Nlink == 0 || f.ID == replication.RootID {
		return err == nil || gone(err)
	}
	p, ok := t.Path(f.ID)
	if ok {
		f.addPath(p)
	}
	return ok && (s.Nlink == 1 || s.Mode&unix.S_IFMT == unix.S_IFDIR)
}

// paths finds the names of files that no operation named, by at most one walk for all.
func (a *aside) paths(ctx context.Context) error {
	for n := range a.opt.Trees {
		volume := uint8(n + 1)
		unnamed := 0
		for k, f := range a.files {
			if k.volume == volume && len(f.Paths) == 0 && !a.nameQuickly(f) {
				unnamed++
			}
		}
		if unnamed == 0 {
			continue
		}
		err := a.tree(volume).Walk(ctx, func(d tree.Dir) error {
			for _, e := range d.Entries {
				if f := a.files[fileKey{volume, e.ID}]; f != nil {
					f.addPath(path.Join(d.Path, e.Name))
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *aside) required(volume uint8) bool { return a.opt.Required != nil && a.opt.Required(volume) }

// checkRoom returns *TooLarge before anything is copied.
func (a *aside) checkRoom() error {
	size := TooLarge{Room: max(a.opt.Most, a.opt.Room)}
	for k := range a.files {
		if t := a.tree(k.volume); t != nil && a.required(k.volume) {
			if s, err := t.Stat(k.id); err == nil && s.Mode&unix.S_IFMT == unix.S_IFREG { // keep reports the errors
				size.Need += min(s.Blocks*512, s.Size)
			}
		}
	}
	if size.Need > size.Room {
		return &size
	}
	return nil
}

// kindUnknownVolume is the kind of a file whose volume was no longer part of the service.
const kindUnknownVolume = "unknown volume" // released name

// keep describes a file and copies its content.
func (a *aside) keep(ctx context.Context, k fileKey, f *AsideFile) error {
	t := a.tree(k.volume)
	if t == nil {
		if a.required(k.volume) && !slices.Contains(a.set.LeftIn, f.Volume) {
			a.set.LeftIn = append(a.set.LeftIn, f.Volume)
		}
		f.Kind = kindUnknownVolume
		f.Omitted = "its volume was removed from the service; the file is in that volume's backing directory"
		return nil
	}
	i, err := t.Inode(k.id)
	if gone(err) {
		f.Kind = kindAbsent // made and removed again by these operations, or not applied
		return nil
	}
	if err != nil {
		return err
	}
	s := i.Stat
	f.Kind, f.Mode, f.UID, f.GID, f.Mtime, f.Target = kindText(i.Type), s.Mode&0o7777, s.UID, s.GID, s.Mtime, i.Target
	if i.Type != unix.S_IFREG {
		return nil
	}
	f.Size = s.Size
	if a.opt.Omit != nil {
		if f.Omitted = a.opt.Omit(k.volume); f.Omitted != "" {
			a.set.Omitted++
			return nil
		}
	}
	if used := min(s.Blocks*512, s.Size); a.set.Kept+used > a.opt.Most && !a.required(k.volume) {
		f.Omitted = fmt.Sprintf("its %d bytes would make the set exceed the limit of %d bytes", used, a.opt.Most)
		a.set.Omitted++
		return nil
	}
	dir := filepath.Join(a.dir, "files", fmt.Sprint(k.volume))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	src, err := t.OpenFile(k.id)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("%016x", uint64(k.id))), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer dst.Close()
	n, err := copySparse(ctx, dst, src, s.Size)
	if err != nil {
		return fmt.Errorf("cannot save the content of file id %x: %w", uint64(k.id), err)
	}
	f.Kept = true
	a.set.Kept += n
	return dst.Sync()
}

// seeker is a file whose holes can be found.
type seeker interface {
	io.ReaderAt
	Seek(off int64, whence int) (int64, error)
}

// copySparse copies the data of src and returns how much there was.
func copySparse(ctx context.Context, dst *os.File, src seeker, size int64) (copied int64, err error) {
	if err := dst.Truncate(size); err != nil {
		return 0, err
	}
	b := make([]byte, min(size, 1<<20))
	for off := int64(0); off < size; {
		if err := ctx.Err(); err != nil {
			return copied, err
		}
		data, err := src.Seek(off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && data >= size {
			break
		} else if err != nil {
			return copied, err
		}
		end, err := src.Seek(data, unix.SEEK_HOLE)
		if err != nil {
			return copied, err
		}
		for off = data; off < min(end, size); {
			n, err := src.ReadAt(b[:min(int64(len(b)), min(end, size)-off)], off)
			if err != nil && err != io.EOF {
				return copied, err
			}
			if n == 0 {
				return copied, nil // cut off meanwhile
			}
			if _, err := dst.WriteAt(b[:n], off); err != nil {
				return copied, err
			}
			off, copied = off+int64(n), copied+int64(n)
		}
	}
	return copied, nil
}

func kindText(typ uint32) string {
	switch typ {
	case unix.S_IFREG:
		return "file"
	case unix.S_IFDIR:
		return "directory"
	case unix.S_IFLNK:
		return "link"
	case unix.S_IFIFO:
		return "pipe"
	case unix.S_IFSOCK:
		return "socket"
	}
	return "device"
}

// encode returns the content of the listing.
func (s *Set) encode() ([]byte, error) {
	b, err := json.MarshalIndent(s, "", "  ")
	b = append(b, '\n')
	return fmt.Appendf(nil, "%s%08x\n%s", listingHead, crc32.Checksum(b, castagnoli), b), err
}

// finish writes the listing and gives the set its name, durably.
func (a *aside) finish() error {
	listing, err := a.set.encode()
	if err != nil {
		return err
	}
	out, err := os.OpenFile(filepath.Join(a.dir, listingName), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	if _, err := out.Write(listing); err != nil {
		return err
	}
	if err := out.Sync(); err != nil {
		return err
	}
	dirs := []string{a.dir}
	err = filepath.WalkDir(filepath.Join(a.dir, "files"), func(p string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			dirs = append(dirs, p)
		}
		return err
	})
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, d := range dirs {
		if err := smallfile.SyncDir(d); err != nil {
			return err
		}
	}
	if err := os.Rename(a.dir, filepath.Join(a.opt.Dir, a.set.Name)); err != nil {
		return err
	}
	if err := smallfile.SyncDir(a.opt.Dir); err != nil {
		return err
	}
	return smallfile.SyncDir(filepath.Dir(a.opt.Dir))
}
