package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/tree"
)

// world is a real tree with its stream, and an archive that follows it. The test drives the recorder step by step, with its own clock.
type world struct {
	*testing.T
	rnd *rand.Rand

	tree    *tree.Tree
	ops     []replication.Op // by sequence, from 1
	history replication.History
	first   uint64 // the oldest record in the journal
	lineage uint64
	unclean uint64
	extra   []string // names of further volumes, which show the same tree
	lastID  replication.FileID
	states  map[cluster.Position]string

	now     time.Time
	uptime  time.Duration
	free    int64
	cfg     Config
	a       *Archive
	session *session
	cancel  context.CancelFunc
	between func() // runs before each request to the feed
}

func newWorld(t *testing.T, seed uint64, dir string) *world {
	if os.Geteuid() != 0 {
		t.Skip("a tree needs root")
	}
	w := &world{T: t, rnd: rand.New(rand.NewPCG(seed, 24)), first: 1, lastID: 1, states: map[cluster.Position]string{}, now: time.Now().Truncate(time.Second), free: 1 << 40}
	w.cfg = Config{Dir: dir, Service: "db", Boot: "0", Limits: Limits{Keep: 1000 * time.Hour, MinFree: 1 << 20, ReadRate: 1 << 50},
		now: func() time.Time { return w.now }, uptime: func() time.Duration { return w.uptime }, space: func() (int64, int64, error) { return w.free, 1 << 41, nil }}
	w.cfg.Staging = func() delta.Staging { return delta.Staging{} }
	w.newTree()
	w.turn()
	w.do(replication.Op{Kind: replication.SetAttr, ID: replication.RootID, Valid: replication.ValidMtime, Off: w.now.UnixNano()})
	w.open()
	t.Cleanup(func() { w.a.mirror.close(); w.tree.Close() })
	return w
}

func (w *world) must(err error) {
	if err != nil {
		w.Helper()
		w.Fatal(err)
	}
}

func (w *world) newTree() {
	dir := filepath.Join(w.TempDir(), "backing")
	w.must(tree.Make(dir))
	var err error
	w.tree, err = tree.Open(dir, tree.Options{})
	w.must(err)
	w.must(w.tree.Settle())
}

func (w *world) open() {
	var err error
	w.a, err = Open(w.cfg)
	w.must(err)
	w.session = nil
}

func (w *world) pos() cluster.Position { return w.history.Last(uint64(len(w.ops))) }

// turn begins a new epoch.
func (w *world) turn() {
	id := replication.TurnID(w.rnd.Uint32() | 1)
	w.history = w.history.Begin(cluster.Position{Epoch: cluster.Epoch(len(w.states) + 1), Gen: 1, Seq: uint64(len(w.ops) + 1)}, id)
	w.record(*replication.MarkOf(id))
}

func (w *world) do(op replication.Op) {
	op.Volume = 1
	if op.Time == 0 {
		op.Time = w.now.UnixNano()
	}
	w.record(op)
}

func (w *world) record(op replication.Op) {
	w.Helper()
	if _, err := w.tree.Apply(&op); err != nil {
		w.Fatalf("%v on the tree: %v", op.Kind, err)
	}
	w.ops = append(w.ops, op)
	w.states[w.pos()] = w.describeTree()
	w.now = w.now.Add(time.Microsecond)
}

func (w *world) tick(d time.Duration) { w.now, w.uptime = w.now.Add(d), w.uptime+d }

// fork discards the last operations, as a failover to a replica that is behind does. File ids are then used again.
func (w *world) fork(lost int) {
	w.cut(lost)
	w.turn()
}

func (w *world) cut(lost int) {
	w.tree.Close()
	w.newTree()
	w.ops, w.lastID = w.ops[:max(len(w.ops)-lost, 2)], 1
	for i := range w.ops {
		_, err := w.tree.Apply(&w.ops[i])
		w.must(err)
		w.lastID = max(w.lastID, w.ops[i].ID)
	}
	w.history, w.first = w.history.Cut(uint64(len(w.ops))), min(w.first, uint64(len(w.ops)+1))
	w.lineage++
}

type oneRecord []byte

func (r oneRecord) Next([]byte) ([]byte, error) { return r, nil }
func (oneRecord) Close()                        {}

func (w *world) feed(q feedRequest) (*feedResponse, error) {
	if w.between != nil {
		w.between()
	}
	last := uint64(len(w.ops))
	source := Source{Trees: slices.Repeat([]*tree.Tree{w.tree}, 1+len(w.extra)),
		Replica: func() Replica {
			return Replica{Volumes: append([]string{"data"}, w.extra...), History: w.history, Lineage: w.lineage, UncleanAt: w.unclean, Applied: last, Last: last, Current: w.now.UnixNano()}
		},
		Records: func(from uint64) (r Records, err error) {
			if from < w.first {
				return nil, journal.ErrGone
			}
			var b []byte
			for seq := from; seq <= min(last, from+w.rnd.Uint64N(20)) && err == nil; seq++ {
				b, err = replication.AppendRecord(b, w.history.Last(seq), &w.ops[seq-1])
			}
			return oneRecord(b), err
		}}
	return source.answer(q, make([]byte, 4*delta.BlockSize)), nil
}

// follow lets the recorder catch up.
func (w *world) follow() (err error) {
	for range 3 {
		if err = nil; w.session == nil {
			s := &session{a: w.a, feed: w.feed}
			s.ctx, w.cancel = context.WithTimeout(w.Context(), tier.Hang)
			w.session, err = s, s.begin()
		}
		if err == nil {
			err = w.session.pull()
		}
		if err != nil {
			w.cancel()
			w.session = nil
		}
		if err != errRestart {
			break
		}
	}
	return err
}

func (w *world) flush() error {
	w.a.mu.Lock()
	defer w.a.mu.Unlock()
	return w.a.flush()
}

// snapshot opens a restore point. No recorder runs in the background, so the phase keeps Open from waiting for one.
func (w *world) snapshot(when delta.When) (*Snapshot, error) {
	w.a.setPhase(Waiting, "")
	return w.a.Open(w.Context(), when)
}

func (w *world) verify(s *Snapshot) {
	w.Helper()
	if got, want := w.describeState(s), w.states[s.Point.Pos]; got != want {
		gotLines, wantLines := strings.Split(got, "\n"), strings.Split(want, "\n")
		only := func(a, b []string) string {
			return strings.Join(slices.DeleteFunc(slices.Clone(a), func(l string) bool { return slices.Contains(b, l) }), "\n")
		}
		w.Fatalf("the snapshot at %v differs from the tree.\nsnapshot:\n%s\ntree:\n%s", s.Point.Pos, only(gotLines, wantLines), only(wantLines, gotLines))
	}
}

func describe(path string, id replication.FileID, n *delta.Inode, links int, data []byte) string {
	if n.Type() == delta.TypeDir {
		links = 0
	}
	return fmt.Sprintf("%s id=%d mode=%o owner=%d:%d rdev=%d size=%d links=%d mtime=%d ctime=%d target=%q xattrs=%x data=%x",
		path, id, n.Mode, n.UID, n.GID, n.Rdev, n.Size, links, n.Mtime, n.Ctime, n.Target, n.Xattrs, crc32.ChecksumIEEE(data))
}

// named is an inode with one of its names.
type named struct {
	path   string
	parent replication.FileID
	tree.Item
}

func (w *world) walk() []named {
	root, err := w.tree.Inode(replication.RootID)
	w.must(err)
	all := []named{{Item: root}}
	for i := 0; i < len(all); i++ {
		if dir := all[i]; dir.Type == unix.S_IFDIR {
			items, err := w.tree.List(dir.ID, 0, 1000)
			w.must(err)
			for _, item := range items {
				all = append(all, named{dir.path + "/" + item.Name, dir.ID, item})
			}
		}
	}
	slices.SortFunc(all, func(a, b named) int { return strings.Compare(a.path, b.path) })
	return all
}

func (w *world) describeTree() string {
	var lines []string
	for _, e := range w.walk() {
		n, err := inodeOf(&e.Item)
		w.must(err)
		var data []byte
		if e.Type == unix.S_IFREG {
			f, err := w.tree.OpenFile(e.ID)
			w.must(err)
			data = make([]byte, n.Size)
			if _, err := f.ReadAt(data, 0); err != io.EOF {
				w.must(err)
			}
		}
		lines = append(lines, describe(e.path, e.ID, n, int(e.Stat.Nlink), data))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func (w *world) describeState(s delta.State) string {
	text, err := readState(s)
	w.must(err)
	return text
}

func readState(s delta.State) (string, error) {
	var lines []string
	var visit func(path string, r delta.Ref) error
	visit = func(path string, r delta.Ref) error {
		n, err := s.Inode(r)
		if n == nil {
			return fmt.Errorf("%s has no inode: %v", path, err)
		}
		names, err := s.Names(r)
		if err != nil {
			return err
		}
		var data []byte
		if n.Type() == delta.TypeRegular {
			data = make([]byte, delta.Blocks(n.Size)*delta.BlockSize)
			extents, err := s.Extents(n.Content, delta.Extent{To: delta.Blocks(n.Size)})
			for _, e := range extents {
				err = errors.Join(err, s.Read(delta.Block{Content: n.Content, No: e.From}, data[e.From*delta.BlockSize:e.To*delta.BlockSize]))
			}
			if err != nil {
				return err
			}
			data = data[:n.Size]
		}
		lines = append(lines, describe(path, r.ID, n, len(names), data))
		return delta.Each(s, r, func(e delta.Entry) error { return visit(path+"/"+e.Name, r.With(e.ID)) })
	}
	err := visit("", delta.Root(1))
	slices.Sort(lines)
	return strings.Join(lines, "\n"), err
}

func (w *world) create(parent replication.FileID, name string, mode uint32) replication.FileID {
	w.lastID++
	w.do(replication.Op{Kind: replication.Create, ID: w.lastID, Parent: parent, Name: name, Mode: mode})
	return w.lastID
}

func (w *world) write(id replication.FileID, off int64, size int) {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(w.rnd.Uint32())
	}
	w.do(replication.Op{Kind: replication.Write, ID: id, Off: off, Data: data})
}

func (w *world) acl() []byte {
	b := binary.LittleEndian.AppendUint32(nil, 2)
	tags := []uint16{0x01, 0x02, 0x04, 0x10, 0x20}
	if w.rnd.IntN(3) == 0 {
		tags = []uint16{0x01, 0x04, 0x20} // no more than a mode
	}
	for _, tag := range tags {
		b = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(b, tag), uint16(w.rnd.IntN(8)))
		b = binary.LittleEndian.AppendUint32(b, 1000)
	}
	return b
}

// randomOp performs an operation that fits the tree, or none.
func (w *world) randomOp() {
	all, r := w.walk(), w.rnd
	pick := func(ok func(named) bool) named {
		if some := slices.DeleteFunc(slices.Clone(all), func(e named) bool { return !ok(e) }); len(some) > 0 {
			return some[r.IntN(len(some))]
		}
		return named{}
	}
	dir := pick(func(e named) bool { return e.Type == unix.S_IFDIR })
	file := pick(func(e named) bool { return e.Type == unix.S_IFREG }).ID
	some := pick(func(e named) bool { return e.parent != 0 })
	name := string(rune('a' + r.IntN(5)))
	there := pick(func(e named) bool { return e.parent == dir.ID && e.Name == name })
	hasChildren := func(d named) bool { return pick(func(e named) bool { return e.parent == d.ID }).ID != 0 }
	within := func(e, d named) bool { return strings.HasPrefix(e.path+"/", d.path+"/") }
	open := func(e named) uint32 {
		if (e.Stat.Nlink == 1 || e.Type == unix.S_IFDIR) && r.IntN(3) == 0 {
			return replication.FlagOpen
		}
		return 0
	}
	limbo := w.tree.InLimbo()
	var unnamed replication.FileID
	if len(limbo) > 0 {
		if st, _ := w.tree.Stat(limbo[0]); st.Mode&unix.S_IFMT == unix.S_IFREG {
			unnamed = limbo[0]
		}
	}
	if unnamed != 0 && r.IntN(4) == 0 {
		file = unnamed
	}
	switch n := r.IntN(20); {
	case n < 4 && there.ID == 0 && len(all) < 12:
		typ := []uint32{unix.S_IFREG, unix.S_IFREG, unix.S_IFREG, unix.S_IFDIR, unix.S_IFDIR, unix.S_IFLNK, unix.S_IFCHR}[r.IntN(7)]
		born, err := w.tree.Inherit(dir.ID, typ|0o664, 0o022, 0, 5)
		w.must(err)
		w.lastID++
		op := replication.Op{Kind: replication.Create, ID: w.lastID, Parent: dir.ID, Name: name, Mode: born.Mode, UID: 7, GID: born.GID, Data: born.Data, Rdev: 259}
		if typ == unix.S_IFLNK {
			op.Data = []byte("target")
		} else if typ == unix.S_IFREG && r.IntN(5) == 0 {
			op.Parent, op.Name = 0, ""
		}
		w.do(op)
	case n < 9 && file != 0:
		w.write(file, r.Int64N(40_000), 1+r.IntN(20_000))
	case n == 9 && file != 0:
		w.do(replication.Op{Kind: replication.SetAttr, ID: file, Valid: replication.ValidSize, Len: r.Int64N(2) * r.Int64N(70_000)})
	case n == 10 && file != 0:
		modes := []uint32{0, unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_ZERO_RANGE}
		w.do(replication.Op{Kind: replication.Fallocate, ID: file, Flags: modes[r.IntN(4)], Off: r.Int64N(40_000), Len: 1 + r.Int64N(20_000)})
	case n == 11 && file != 0 && there.ID == 0:
		op := replication.Op{Kind: replication.Link, ID: file, Parent: dir.ID, Name: name}
		if file == unnamed {
			op.Flags = replication.FlagLimbo
		}
		w.do(op)
	case n == 12 && len(limbo) > 0:
		w.do(replication.Op{Kind: replication.Forget, ID: limbo[r.IntN(len(limbo))]})
	case some.ID == 0:
	case n == 13 && !hasChildren(some):
		op := replication.Op{Kind: replication.Unlink, ID: some.ID, Parent: some.parent, Name: some.Name, Flags: open(some)}
		if some.Type == unix.S_IFDIR {
			op.Kind = replication.Rmdir
		}
		w.do(op)
	case n < 16 && !within(dir, some) && there.ID != some.ID && (there.ID == 0 || !within(some, there)):
		op := replication.Op{Kind: replication.Rename, ID: some.ID, Parent: some.parent, Name: some.Name, NewParent: dir.ID, NewName: name, Before: there.ID}
		if there.ID != 0 && (r.IntN(2) == 0 || hasChildren(there) || (there.Type == unix.S_IFDIR) != (some.Type == unix.S_IFDIR)) {
			op.Flags, op.Valid, op.Off, op.Len = unix.RENAME_EXCHANGE, replication.ValidMtime, some.Stat.Mtime, there.Stat.Mtime
		} else if there.ID != 0 {
			op.Flags = open(there)
		}
		w.do(op)
	case n == 16:
		op := replication.Op{Kind: replication.SetAttr, ID: some.ID, Valid: r.Uint32() &^ replication.ValidSize & 0x3f, Mode: r.Uint32N(0o10000), UID: r.Uint32N(3), GID: r.Uint32N(3), Atime: 1e9}
		if op.Valid&replication.ValidMtime != 0 {
			op.Time, op.Off = 1+r.Int64N(2e18), w.now.UnixNano()
		}
		w.do(op)
	case n > 16 && (some.Type == unix.S_IFDIR || some.Type == unix.S_IFREG):
		op := replication.Op{Kind: replication.SetXattr, ID: some.ID, Name: "user.note", Data: []byte(name)}
		switch k := r.IntN(4); {
		case k == 0:
			op.Name, op.Data = delta.AccessACL, w.acl()
		case k == 1 && some.Type == unix.S_IFDIR:
			op.Name, op.Data = delta.DefaultACL, w.acl()
		case k <= 2 && some.Type == unix.S_IFREG:
			op.Name, op.Data = "security.capability", append([]byte{1, 0, 0, 2, 0, 4}, make([]byte, 14)...)
		}
		if r.IntN(5) == 0 {
			op.Kind, op.Data = replication.DelXattr, nil
		}
		w.do(op)
	}
}
