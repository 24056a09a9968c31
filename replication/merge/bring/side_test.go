package bring

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/merge"
	"github.com/hanode/hanode/replication/resync"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// side is a plain directory in which files are changed. It writes the records that a volume would.
type side struct {
	*testing.T
	dir     string
	ids     map[merge.ID]merge.ID // by inode number
	touched map[merge.ID]bool
	records []byte
}

func newSide(t *testing.T) *side {
	// tmpfs never uses an inode number again, as a volume.
	dir, err := os.MkdirTemp("/dev/shm", "merge")
	if err != nil {
		t.Skipf("this test needs /dev/shm: %v", err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := unix.Setxattr(dir, mergedAttr, nil, 0); err != nil {
		t.Skipf("this test needs root: %v", err)
	}
	return &side{T: t, dir: dir, ids: map[merge.ID]merge.ID{}, touched: map[merge.ID]bool{}}
}

func (s *side) at(path string) string { return filepath.Join(s.dir, path) }

func (s *side) stat(path string) (merge.ID, *merge.OurFile) {
	id, f, _ := statAt(unix.AT_FDCWD, s.at(path))
	if shared := s.ids[id]; shared != 0 {
		id = shared
	}
	return id, f
}

func (s *side) id(path string) merge.ID {
	id, _ := s.stat(path)
	return id
}

// tree describes each path: type, mode and content. The directory of a merge is left out.
func (s *side) tree() map[string]string {
	out := map[string]string{}
	must(s.T, fs.WalkDir(os.DirFS(s.dir), ".", func(path string, d fs.DirEntry, err error) error {
		if path == deskPrefix+setName {
			return fs.SkipDir
		}
		_, f := s.stat(path)
		content, _ := os.Readlink(s.at(path))
		if d.Type().IsRegular() {
			b, _ := os.ReadFile(s.at(path))
			content = string(b)
		}
		out[path] = fmt.Sprintf("%o %s", f.Mode, content)
		return err
	}))
	return out
}

// does tries an operation on a path, and writes its record if it succeeds.
func (s *side) does(what, path, arg string) {
	id, f := s.stat(path)
	op := replication.Op{Volume: 1, ID: id, Time: time.Now().UnixNano()}
	named := func(kind replication.Kind, path string) {
		op.Kind, op.Parent, op.Name = kind, s.id(filepath.Dir(path)), filepath.Base(path)
	}
	regular, err := f != nil && f.Mode&unix.S_IFMT == unix.S_IFREG, error(unix.EINVAL)
	switch {
	case what == "create":
		err = unix.Mknod(s.at(path), unix.S_IFREG|0o644, 0)
	case what == "mkdir":
		err = unix.Mkdir(s.at(path), 0o755)
	case what == "symlink":
		op.Data, err = []byte(arg), unix.Symlink(arg, s.at(path))
	case f == nil || path == ".":
	case what == "append" && regular:
		b, _ := os.ReadFile(s.at(path))
		op.Kind, op.Off, op.Data, err = replication.Write, f.Size, []byte(arg), os.WriteFile(s.at(path), append(b, arg...), 0)
	case what == "cut" && regular:
		op.Kind, op.Valid, op.Len, err = replication.SetAttr, replication.ValidSize, f.Size/2, os.Truncate(s.at(path), f.Size/2)
	case what == "chmod" && (regular || f.IsDir()):
		op.Kind, op.Valid, op.Mode, err = replication.SetAttr, replication.ValidMode, f.Mode&0o777^0o020, unix.Chmod(s.at(path), f.Mode&0o777^0o020)
	case what == "remove":
		named(replication.Unlink, path)
		err = os.Remove(s.at(path))
	case what == "link":
		named(replication.Link, arg)
		err = unix.Link(s.at(path), s.at(arg))
	case (what == "rename" || what == "exchange") && s.id(arg) != id:
		named(replication.Rename, path)
		if op.NewParent, op.NewName, op.Before = s.id(filepath.Dir(arg)), filepath.Base(arg), s.id(arg); what == "exchange" {
			op.Flags = unix.RENAME_EXCHANGE
		}
		err = unix.Renameat2(unix.AT_FDCWD, s.at(path), unix.AT_FDCWD, s.at(arg), uint(op.Flags))
	}
	if err != nil {
		return
	}
	if op.Kind == 0 {
		named(replication.Create, path)
		op.ID, f = s.stat(path)
		op.Mode = f.Mode
	}
	s.Log(filepath.Base(s.dir), what, path, arg)
	s.touched[op.ID], s.touched[op.Before] = true, true
	s.records, err = replication.AppendRecord(s.records, cluster.Position{Epoch: 1, Gen: 1, Seq: 1}, &op)
	must(s.T, err)
	if what == "create" {
		s.does("append", path, arg)
	}
}

// works does n things by chance, with few names, so that the sides meet often.
func (s *side) works(rng *rand.Rand, n int) {
	kinds := []string{"create", "create", "mkdir", "mkdir", "symlink", "append", "append", "cut", "chmod", "remove", "remove", "link", "rename", "rename", "exchange"}
	for range n {
		paths := slices.Sorted(maps.Keys(s.tree()))
		dirs := slices.DeleteFunc(slices.Clone(paths), func(p string) bool { _, f := s.stat(p); return !f.IsDir() })
		old, other := paths[rng.IntN(len(paths))], filepath.Join(dirs[rng.IntN(len(dirs))], string(rune('a'+rng.IntN(4))))
		switch what, text := kinds[rng.IntN(len(kinds))], fmt.Sprintf("<%x>", rng.Uint32()); what {
		case "create", "mkdir", "symlink":
			s.does(what, other, text)
		case "link", "rename", "exchange":
			s.does(what, old, other)
		default:
			s.does(what, old, text)
		}
	}
}

const setName = "1-1-test"

// fork is two sides that began alike.
type fork struct {
	*testing.T
	ours, theirs *side
	quiet        int64
	sets         string
}

func newFork(t *testing.T, begin func(*side)) *fork {
	f := &fork{T: t, ours: newSide(t), theirs: newSide(t), sets: newSide(t).dir}
	begin(f.ours)
	begin(f.theirs)
	ids := map[merge.ID]merge.ID{}
	for path := range f.ours.tree() {
		id, file := f.ours.stat(path)
		ids[f.theirs.id(path)], f.quiet = id, max(f.quiet, file.Changed)
	}
	f.theirs.ids, f.theirs.records, f.theirs.touched = ids, nil, map[merge.ID]bool{}
	nextTick(t, f.quiet)
	t.Log("fork")
	return f
}

// nextTick waits until files get later times than the given one: they get them by the tick.
func nextTick(t *testing.T, after int64) {
	for now := (unix.Timespec{}); now.Nano() <= after; time.Sleep(time.Millisecond) {
		must(t, unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now))
	}
}

// setAside writes what their side did as a set.
func (f *fork) setAside() {
	dir := filepath.Join(f.sets, setName)
	must(f.T, os.MkdirAll(dir+"/files/1", 0o700))
	set := resync.Set{Name: setName, Records: int64(len(f.theirs.records)), Quiet: f.quiet}
	for _, path := range slices.Sorted(maps.Keys(f.theirs.tree())) {
		id, file := f.theirs.stat(path)
		l := resync.AsideFile{Number: 1, ID: id, Paths: []string{path}, Mode: file.Mode & 0o7777, Size: file.Size, Mtime: file.Mtime}
		for kind, bits := range fileTypes {
			if file.Mode&unix.S_IFMT == bits {
				l.Kind, l.Kept = kind, kind == "file"
			}
		}
		if l.Target, _ = os.Readlink(f.theirs.at(path)); l.Kept {
			b, _ := os.ReadFile(f.theirs.at(path))
			must(f.T, os.WriteFile(filepath.Join(dir, l.Part()), b, 0o600))
		}
		if f.theirs.touched[id] {
			set.Files = append(set.Files, l)
		}
	}
	b, err := json.Marshal(set)
	must(f.T, err)
	must(f.T, os.WriteFile(dir+"/listing", fmt.Appendf(nil, "hanode divergent 1 crc32c=%08x\n%s", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)), b), 0o600))
	must(f.T, os.WriteFile(dir+"/journal", f.theirs.records, 0o600))
}

// tries merges the set, as one that lies on another node.
func (f *fork) tries(opt Options) (res Result, err error) {
	opt.Set, err = OpenSet(FetchInto(f.sets+"/.fetched", setName, func(part string, from int64) ([]byte, int64, int64, error) {
		return resync.ReadPiece(f.sets, setName, part, from)
	}), 1)
	if err != nil {
		return res, err
	}
	defer opt.Set.Close()
	opt.Root, err = unix.Open(f.ours.dir, dirFlags, 0)
	must(f.T, err)
	defer unix.Close(opt.Root)
	res, err = Merge(f.Context(), opt)
	for _, c := range res.Changes {
		f.Log(c.Verdict, c.Did, c.Paths, c.Collision)
	}
	return res, err
}

// merges merges by a policy, and counts what stays open.
func (f *fork) merges(policy merge.Verdict) (open int) {
	f.Helper()
	res, err := f.tries(Options{Choices: merge.Choices{Policy: policy}})
	must(f.T, err)
	return len(slices.DeleteFunc(res.Changes, func(c *merge.Change) bool { return c.Verdict != merge.Open }))
}

func (f *fork) has(want map[string]string) {
	f.Helper()
	if got := f.ours.tree(); !maps.Equal(got, want) {
		f.Fatalf("the volume has\n%q, want\n%q", got, want)
	}
}
