package patch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mountDisk returns an empty file system in memory.
func mountDisk(t *testing.T, size string) string {
	dir := t.TempDir()
	if err := unix.Mount("patch", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("needs root: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// replica is two real volumes, and the stream of which they are the result.
type replica struct {
	t      *testing.T
	dir    string
	trees  []*tree.Tree
	ops    []replication.Op
	source *replica // the restore point in its archive, or nil

	life       int // operations until Submit fails; negative: it never does
	durable    int // operations that the journal has on disk
	checkpoint int // operations that are not replayed after a crash
	reports    []cluster.RewindResult
}

func newReplica(t *testing.T, disk string, ops []replication.Op) *replica {
	dir, err := os.MkdirTemp(disk, "")
	must(t, err)
	r := &replica{t: t, dir: dir, life: -1}
	for i := range 2 {
		backing := filepath.Join(dir, fmt.Sprint(i))
		must(t, tree.Make(backing))
		tr, err := tree.Open(backing, tree.Options{})
		must(t, err)
		must(t, tr.Settle())
		r.trees = append(r.trees, tr)
	}
	for _, op := range ops {
		r.do(op)
	}
	r.durable, r.checkpoint = len(ops), 0
	return r
}

func (r *replica) close() {
	for _, t := range r.trees {
		t.Close()
	}
	os.RemoveAll(r.dir)
}

func (r *replica) do(op replication.Op) {
	r.t.Helper()
	if _, err := r.trees[op.Volume-1].Apply(&op); err != nil {
		r.t.Fatalf("%v of %x: %v", op.Kind, op.ID, err)
	}
	r.ops = append(r.ops, op)
}

var errKilled, errNoArchive = errors.New("killed"), errors.New("no archive")

func (r *replica) Submit(op *replication.Op) (uint64, error) {
	if r.life == 0 {
		return 0, errKilled
	}
	if op.Flags&replication.FlagRewind == 0 {
		r.t.Errorf("%v has no FlagRewind", op.Kind)
	}
	r.life--
	kept := *op
	kept.Data = bytes.Clone(op.Data)
	r.ops = append(r.ops, kept)
	return uint64(len(r.ops)), nil
}

func (r *replica) Wait(uint64) error { return nil }
func (r *replica) Sync() error       { return nil }
func (r *replica) Done(_ uint64, err error) {
	if err != nil {
		r.t.Errorf("a replicated operation cannot be applied: %v", err)
	}
}

// pending is the rewind of all tests, as its first and a later tenure see it.
var (
	attempt = cluster.PendingRewind{Number: 3, Attempt: 7, Grant: 7}
	inPlace = cluster.PendingRewind{Number: 3, Attempt: 7, Grant: 7, To: cluster.Position{Epoch: 4, Gen: 5, Seq: 6}, NoUndo: true, InPlace: true}
	later   = cluster.PendingRewind{Number: 3, Attempt: 7, Grant: 8}
)

// promote runs a promotion. past is nil on a node without an archive.
func (r *replica) promote(pending cluster.PendingRewind, past []Past) error {
	p := Promotion{Pending: pending, Progress: func() {}, Disk: func(_ int64, f func() error) error { return f() },
		Source: func(_ context.Context, at cluster.Position) (delta.State, func(), error) {
			if r.source == nil || at != inPlace.To {
				return nil, nil, errNoArchive
			}
			return treeState{trees: r.source.trees}, func() {}, nil
		},
		Barrier: func() error {
			r.durable, r.checkpoint = len(r.ops), len(r.ops)-1
			return nil
		},
		Report: func(_ context.Context, res cluster.RewindResult) error {
			if found, _ := Find(r.trees); res.Outcome == cluster.Rewound && found != Applied {
				r.t.Errorf("the evidence was removed before the result was recorded")
			}
			r.reports = append(r.reports, res)
			return nil
		}}
	for _, t := range r.trees {
		t.SetIDBase(replication.FirstID(t.MaxID(), 0))
		p.Volumes = append(p.Volumes, Volume{Tree: t, Log: r})
	}
	if past != nil {
		p.Open = func(context.Context) ([]Past, func(), error) { return past, func() {}, nil }
	}
	_, err := p.Run(r.t.Context())
	return err
}

// text describes the volumes by paths, without IDs. A hard link refers to the first path of its file.
func (r *replica) text() string {
	var out strings.Builder
	for _, t := range r.trees {
		first := map[ID]string{}
		var walk func(id ID, path string)
		walk = func(id ID, path string) {
			if first[id] != "" {
				fmt.Fprintf(&out, "%q = %q\n", path, first[id])
				return
			}
			first[id] = path
			i, err := t.Inode(id)
			must(r.t, err)
			if id == replication.RootID {
				i.Stat.Mtime = 0 // the staging directory changes it
			}
			fmt.Fprintf(&out, "%q %o %d:%d %d %q %q", path, i.Stat.Mode, i.Stat.UID, i.Stat.GID, i.Stat.Mtime, i.Target, xattrs(&i))
			if i.Type == unix.S_IFREG {
				fmt.Fprintf(&out, " %d links, %d bytes %.6x", i.Stat.Nlink, i.Stat.Size, sha256.Sum256(content(t, id)))
			}
			out.WriteByte('\n')
			if i.Type == unix.S_IFDIR {
				list, err := treePast{t: t}.Entries(id)
				must(r.t, err)
				for _, name := range slices.Sorted(maps.Keys(list)) {
					walk(list[name], path+"/"+name)
				}
			}
		}
		walk(replication.RootID, ".")
	}
	return out.String()
}

func content(t *tree.Tree, id ID) []byte {
	st, err := t.Stat(id)
	if err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil
	}
	b := make([]byte, st.Size)
	treePast{t: t}.ReadAt(id, b, 0)
	return b
}

// treePast is a restore point that is kept in a tree of its own. Like an archive, it lists little more than what differs from the present.
type treePast struct{ t, now *tree.Tree }

func pastOf(then, now *replica) []Past {
	return []Past{treePast{then.trees[0], now.trees[0]}, treePast{then.trees[1], now.trees[1]}}
}

func (p treePast) Changes() (out []Change, err error) {
	ids := map[ID]bool{replication.RootID: true}
	for _, t := range []*tree.Tree{p.t, p.now} {
		t.IDs(func(id ID) bool { ids[id] = true; return true })
	}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		a, wanted, _ := p.Inode(id)
		b, exists, _ := treePast{t: p.now}.Inode(id)
		then, now := content(p.t, id), content(p.now, id)
		x, _ := p.Entries(id)
		y, _ := treePast{t: p.now}.Entries(id)
		if wanted && exists && a.SameKind(&b) && sameAttributes(&a, &b) && bytes.Equal(then, now) && maps.Equal(x, y) {
			continue
		}
		now = append(now, make([]byte, len(then))...)[:len(then)]
		out = append(out, Change{ID: id, Whole: id%3 == 0, Ranges: differing(then, now)})
	}
	return out, nil
}

func (p treePast) Inode(id ID) (tree.Item, bool, error) {
	i, err := p.t.Inode(id)
	return i, err == nil, nil
}

func (p treePast) Entries(dir ID) (map[string]ID, error) {
	list, err := entries(p.t, dir)
	out := map[string]ID{}
	for _, e := range list {
		out[e.Name] = e.ID
	}
	return out, err
}

func (p treePast) Extents(id ID) ([]Range, error) { return []Range{{0, 1 << 40}}, nil }

func (p treePast) ReadAt(id ID, b []byte, off int64) error {
	f, err := p.t.OpenFile(id)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.ReadAt(b, off)
	return err
}

// name is a directory entry, with the directories above it.
type name struct {
	tree.Entry
	dir   ID
	above []ID
}

func (r *replica) names(t *tree.Tree, dir ID, above []ID) (out []name) {
	above = append(slices.Clone(above), dir)
	list, err := entries(t, dir)
	must(r.t, err)
	slices.SortFunc(list, func(a, b tree.Entry) int { return strings.Compare(a.Name, b.Name) })
	for _, e := range list {
		if out = append(out, name{e, dir, above}); isDir(e.Type) {
			out = append(out, r.names(t, e.ID, above)...)
		}
	}
	return out
}

// accessList grants a user read access, in the kernel's encoding.
func accessList(uid uint32) []byte {
	b := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range [][3]uint32{{0x01, 6, 1<<32 - 1}, {0x02, 4, uid}, {0x04, 4, 1<<32 - 1}, {0x10, 5, 1<<32 - 1}, {0x20, 0, 1<<32 - 1}} {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, e[0]|e[1]<<16), e[2])
	}
	return b
}

// netBind is security.capability with cap_net_bind_service.
var netBind = []byte{0, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}

// work performs random operations. The few names make them collide.
func (r *replica) work(rng *rand.Rand, n int) {
	for n > 0 {
		volume := uint8(1 + rng.IntN(4)/3)
		if op, ok := r.draw(rng, r.trees[volume-1]); ok {
			op.Volume, op.Time = volume, int64(1000+len(r.ops))*1e9+rng.Int64N(1e9)
			r.do(op)
			n--
		}
	}
}

func (r *replica) draw(rng *rand.Rand, t *tree.Tree) (op replication.Op, ok bool) {
	all := r.names(t, replication.RootID, nil)
	dirs := []name{{Entry: tree.Entry{ID: replication.RootID}}}
	for _, n := range all {
		if isDir(n.Type) {
			dirs = append(dirs, n)
		}
	}
	dir, free := dirs[rng.IntN(len(dirs))], []string{"a", "b", "c\xff"}[rng.IntN(3)]
	taken, _, _ := lookup(t, dir.ID, free)
	kind := rng.IntN(16)
	if kind < 4 || len(all) == 0 {
		op = replication.Op{Kind: replication.Create, Parent: dir.ID, Name: free, UID: rng.Uint32N(3),
			Mode: []uint32{unix.S_IFREG | 0o644, unix.S_IFREG | 0o600, unix.S_IFDIR | 0o755, unix.S_IFDIR | 0o2770, unix.S_IFLNK | 0o777, unix.S_IFIFO | 0o600}[rng.IntN(6)]}
		if op.Mode&unix.S_IFMT == unix.S_IFLNK {
			op.Data = fmt.Append(nil, rng.IntN(100))
		}
		if taken == 0 {
			op.ID = t.NextID()
		}
		return op, taken == 0
	}
	x := all[rng.IntN(len(all))]
	op = replication.Op{ID: x.ID}
	regular := x.Type == unix.S_IFREG
	switch {
	case kind < 7:
		op.Kind, op.Parent, op.Name, op.NewParent, op.NewName = replication.Rename, x.dir, x.Name, dir.ID, free
		return op, taken == 0 && dir.ID != x.ID && !slices.Contains(dir.above, x.ID)
	case kind < 9:
		op.Kind, op.Parent, op.Name = replication.Unlink, x.dir, x.Name
		if isDir(x.Type) {
			op.Kind = replication.Rmdir
		}
		return op, !slices.ContainsFunc(all, func(n name) bool { return n.dir == x.ID })
	case kind < 10:
		op.Kind, op.Parent, op.Name = replication.Link, dir.ID, free
		return op, taken == 0 && !isDir(x.Type)
	case kind < 13:
		op.Kind, op.Off = replication.Write, []int64{0, 3, 4094, 20000, 600_000}[rng.IntN(5)]
		op.Data = bytes.Repeat([]byte{byte(rng.IntN(4))}, 1+rng.IntN(9000))
		return op, regular
	case kind < 14:
		op.Kind, op.Valid, op.Len = replication.SetAttr, replication.ValidSize, rng.Int64N(3)*5000
		return op, regular
	case kind < 15:
		op.Kind, op.Valid, op.Mode, op.GID = replication.SetAttr, replication.ValidMode|replication.ValidGID, rng.Uint32N(0o10000), rng.Uint32N(3)
		return op, x.Type != unix.S_IFLNK
	}
	op.Kind = []replication.Kind{replication.SetXattr, replication.SetXattr, replication.DelXattr}[rng.IntN(3)]
	switch rng.IntN(3) {
	case 0:
		op.Name, op.Data = "trusted.k", fmt.Append(nil, rng.IntN(3))
	case 1:
		op.Name, op.Data = "system.posix_acl_access", accessList(rng.Uint32N(3))
	default:
		op.Name, op.Data = "security.capability", netBind
		return op, regular
	}
	return op, regular || isDir(x.Type)
}
