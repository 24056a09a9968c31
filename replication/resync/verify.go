package resync

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// VerifyOptions are of the side that compares. The other side runs Source with a Position.
type VerifyOptions struct {
	Volume   uint8
	Applied  func(ctx context.Context, seq uint64) error // returns when the operations up to seq are applied here; nil: nothing changes meanwhile
	Most     int                                         // differences that are described; 0: 1000
	Progress func(Progress)
}

// Difference is something that is not equal on the two sides.
type Difference struct {
	Path   string `json:"path"` // here, or on the source if it is only there
	ID     FileID `json:"id"`   // as stat shows it
	What   string `json:"what"` // what differs
	Source string `json:"active"`
	Here   string `json:"here"`
}

// Report is the outcome of Verify.
type Report struct {
	Inodes, Bytes int64
	Differences   []Difference
	More          int // differences beyond those described
	Undecided     int // differed each time and had changed each time: compare again in calmer hours
	Took          time.Duration
}

// A difference is looked at again while the source goes on changing. What is made and removed all the time is often absent there before and after a look, and was there in
// between: so it counts only if many looks in a row find the same on each side, or if nothing at all was changed meanwhile.
const (
	tries = 16
	looks = 8
)

// Differences are checked again in groups that share their round trips. A group of files is small, so that a file is unlikely to change during the check.
const (
	atOnce      = 256
	bytesAtOnce = 16 << 20
)

// contentTries is how often a group of files is compared again. A large file that keeps changing, such as an image, is read only twice more.
func contentTries(bytes int64) int {
	return int(max(2, tries*bytesAtOnce/max(bytes, bytesAtOnce)))
}

// Verify compares a tree with the source's: names, kinds, modes, owners, mtimes, link counts, extended attributes, and every byte. Nothing is repaired. Both may
// change meanwhile: what differs is looked at again after everything that the source had done by then is applied here, and is reported only if
// both sides stayed the same while they were looked at. Access times and allocated blocks are not compared.
func Verify(ctx context.Context, ch Channel, t *Tree, opt VerifyOptions) (Report, error) {
	if opt.Most <= 0 {
		opt.Most = 1000
	}
	tg := newTarget(ch, t, TargetOptions{Volume: opt.Volume, Progress: opt.Progress})
	v := &verifier{target: tg, opt: opt, contents: map[FileID]struct{}{}, reported: map[FileID]bool{}, changing: map[FileID]bool{}}
	tg.content.differs = func(id FileID, _, _ int64) {
		v.lock.Lock()
		defer v.lock.Unlock()
		v.contents[id] = struct{}{}
	}
	err := tg.run(ctx, v.work)
	v.report.Inodes, v.report.Bytes, v.report.Took = tg.inodes.Load(), tg.content.done.Load(), time.Since(tg.began)
	if err != nil {
		return v.report, fmt.Errorf("cannot verify volume %d: %w", opt.Volume, err)
	}
	return v.report, nil
}

type verifier struct {
	*target
	opt    VerifyOptions
	report Report

	lock     sync.Mutex
	contents map[FileID]struct{} // files whose content differed at the first look

	names    []register // entries that differed at the first look, "" for the directory itself
	reported map[FileID]bool
	changing map[FileID]bool // files that are counted as undecided
}

type register struct {
	dir  FileID
	name string
}

func (v *verifier) work() error {
	v.visited.add(replication.RootID)
	v.inodes.Add(1)
	v.stack = append(v.stack, found{id: replication.RootID})
	if err := v.list(); err != nil {
		return err
	}
	v.walked.Store(true)
	if err := v.content.wait(v.ctx); err != nil {
		return err
	}
	for names := range slices.Chunk(v.names, atOnce) {
		if err := v.allAgain(names); err != nil {
			return err
		}
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(v.contents)), atOnce) {
		if err := v.contentsAgain(ids); err != nil {
			return err
		}
	}
	return nil
}

// list looks at everything once.
func (v *verifier) list() error {
	return v.eachListing(func(d *dir, m *message) error {
		if m.flags&fFirst != 0 {
			if here, err := v.t.Inode(d.id); err != nil || inodesDiffer(&m.self, &here) != "" {
				v.names = append(v.names, register{d.id, ""})
			}
		}
		for i := range m.items {
			v.look(d.id, &m.items[i])
		}
		if m.flags&fLast == 0 {
			return nil
		}
		if err := eachEntry(v.t, d.id, func(e *tree.Entry) bool {
			if _, ok := d.seen[maphash.String(v.seed, e.Name)]; !ok {
				v.names = append(v.names, register{d.id, e.Name})
			}
			return true
		}); !gone(err) {
			return err
		}
		return nil
	})
}

// look compares one entry, and queues what hangs on it.
func (v *verifier) look(dir FileID, i *tree.Item) {
	here, err := v.t.Entry(dir, i.Name)
	if err != nil || here.ID != i.ID || i.Type != unix.S_IFDIR && inodesDiffer(i, &here) != "" {
		v.names = append(v.names, register{dir, i.Name})
	}
	if !v.visited.add(i.ID) {
		return
	}
	v.inodes.Add(1)
	switch i.Type {
	case unix.S_IFDIR:
		v.stack = append(v.stack, found{id: i.ID})
	case unix.S_IFREG:
		if i.Stat.Size > 0 {
			v.content.add(i, i, false)
		}
	}
}

// inodesDiffer says what differs between two inodes, but for content and name.
func inodesDiffer(a, b *tree.Item) string {
	var out []string
	note := func(differs bool, what string) {
		if differs {
			out = append(out, what)
		}
	}
	x, y := a.Stat, b.Stat
	note(a.ID != b.ID, "file id")
	note(a.Type != b.Type, "kind")
	note(x.Mode&0o7777 != y.Mode&0o7777, "mode")
	note(x.UID != y.UID || x.GID != y.GID, "owner")
	note(!a.SameKind(b), "target or device")
	note(x.Mtime != y.Mtime, "mtime")
	note(a.Type == unix.S_IFREG && x.Size != y.Size, "size")
	note(a.Type != unix.S_IFDIR && x.Nlink != y.Nlink, "link count")
	note(string(a.Xattrs) != string(b.Xattrs) && !maps.Equal(row(a.Xattrs), row(b.Xattrs)), "extended attributes")
	return strings.Join(out, ", ")
}

func describe(i *tree.Item, there bool) string {
	if !there {
		return "nothing"
	}
	s := i.Stat
	return fmt.Sprintf("file id %x, mode %o, owner %d:%d, size %d, links %d, mtime %s, attributes %d bytes", uint64(i.ID), s.Mode, s.UID, s.GID, s.Size, s.Nlink,
		replication.Clock(s.Mtime).UTC().Format(time.RFC3339Nano), len(i.Xattrs))
}

// fetch asks the source for an entry, or for an inode.
func (v *verifier) fetch(r register) (i tree.Item, there bool, pos uint64, err error) {
	c := make(chan *message, 1)
	m := message{kind: mLookup, id: r.dir, text: r.name}
	if r.name == "" {
		m = message{kind: mInode, id: r.dir}
	}
	if err := v.ask(m, c); err != nil {
		return i, false, 0, err
	}
	if m, err = v.take(c); err != nil {
		return i, false, 0, err
	}
	if there = m.flags&fGone == 0 && len(m.items) == 1; there {
		i = m.items[0]
	}
	return i, there, m.pos, nil
}

func (v *verifier) applied(pos uint64) error {
	if v.opt.Applied == nil {
		return nil
	}
	return v.opt.Applied(v.ctx, pos)
}

// verdict is what a repeated check has found about an entry.
type verdict struct {
	undecided, differs bool
	source, here       side
	what               string
}

// allAgain checks entries concurrently, and reports them in their order.
func (v *verifier) allAgain(names []register) error {
	verdicts := make([]verdict, len(names))
	var all errgroup.Group
	for i, r := range names {
		all.Go(func() (err error) {
			verdicts[i], err = v.again(r)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	for i, x := range verdicts {
		if x.undecided {
			v.undecided(x.source.item.ID)
		} else if x.differs {
			v.differs(names[i], x.source, x.here, x.what)
		}
	}
	return nil
}

// again looks at an entry until it is equal, or surely is not.
func (v *verifier) again(r register) (verdict, error) {
	before, there, pos, err := v.fetch(r)
	if err != nil {
		return verdict{}, err
	}
	var was side
	for n, stood := 0, 0; n < tries; n++ {
		if err := v.applied(pos); err != nil {
			return verdict{}, err
		}
		here, err := v.here(r)
		if err != nil {
			return verdict{}, err
		}
		diff := inodesDiffer(&before, &here.item)
		if r.name != "" && before.Type == unix.S_IFDIR && before.ID == here.item.ID {
			diff = "" // the directory is looked at by itself
		}
		if there == here.there && (!there || diff == "") {
			return verdict{}, nil
		}
		after, thereAfter, now, err := v.fetch(r)
		if err != nil {
			return verdict{}, err
		}
		if stood > 0 && !here.equals(was) {
			stood = 0
		}
		if stood++; !(side{before, there}).equals(side{after, thereAfter}) {
			stood = 0
		}
		if stood == looks || stood > 0 && now == pos {
			return verdict{differs: true, source: side{before, there}, here: here, what: diff}, nil
		}
		before, there, pos, was = after, thereAfter, now, here
	}
	return verdict{undecided: true, source: side{before, there}}, nil
}

// undecided counts a file that kept changing, and counts it once if both its attributes and its content did. id is 0 if the source no longer has the file.
func (v *verifier) undecided(id FileID) {
	if id == 0 || !v.changing[id] {
		v.report.Undecided++
	}
	v.changing[id] = true
}

// side is what one of the two has under a name.
type side struct {
	item  tree.Item
	there bool
}

func (s side) equals(o side) bool {
	return s.there == o.there && (!s.there || inodesDiffer(&s.item, &o.item) == "")
}

func (v *verifier) here(r register) (s side, err error) {
	if r.name == "" {
		s.item, err = v.t.Inode(r.dir)
	} else {
		s.item, err = v.t.Entry(r.dir, r.name)
	}
	if s.there = err == nil; gone(err) {
		err = nil
	}
	return s, err
}

// differs notes an entry, and an inode with several names once.
func (v *verifier) differs(r register, source, here side, what string) {
	d := Difference{ID: max(source.item.ID, here.item.ID), What: what, Source: describe(&source.item, source.there), Here: describe(&here.item, here.there)}
	switch {
	case !here.there:
		d.What = "missing here"
	case !source.there:
		d.What = "only here"
	case v.reported[source.item.ID] && source.item.ID == here.item.ID:
		return
	}
	d.Path = path.Join(pathOf(v.t, r.dir), r.name)
	v.note(d)
}

func (v *verifier) note(d Difference) {
	v.reported[d.ID] = true
	if len(v.report.Differences) >= v.opt.Most {
		v.report.More++
		return
	}
	v.report.Differences = append(v.report.Differences, d)
}

// inodesNow returns those of the inodes that the source has, and a position that none of them is newer than.
func (v *verifier) inodesNow(ids []FileID) (items map[FileID]*tree.Item, pos uint64, err error) {
	items = map[FileID]*tree.Item{}
	var all errgroup.Group
	for _, id := range ids {
		all.Go(func() error {
			i, there, at, err := v.fetch(register{dir: id})
			v.lock.Lock()
			defer v.lock.Unlock()
			if pos = max(pos, at); there {
				items[id] = &i
			}
			return err
		})
	}
	err = all.Wait()
	return items, pos, err
}

// contentsAgain compares whole files once more, in groups of bytesAtOnce.
func (v *verifier) contentsAgain(ids []FileID) error {
	for len(ids) > 0 {
		n, bytes := 0, int64(0)
		for ; n < len(ids); n++ {
			here, _ := v.t.Stat(ids[n]) // a file that is gone has no size
			if bytes+here.Size > bytesAtOnce && n > 0 {
				break
			}
			bytes += here.Size
		}
		changing := ids[:n]
		for try := 0; try < contentTries(bytes) && len(changing) > 0; try++ {
			var err error
			if changing, err = v.compareContents(changing); err != nil {
				return err
			}
		}
		for _, id := range changing {
			v.undecided(id)
		}
		ids = ids[n:]
	}
	return nil
}

// compareContents reports the files that differ. It returns those that differed but also changed on the source during the comparison.
func (v *verifier) compareContents(ids []FileID) (changing []FileID, err error) {
	before, pos, err := v.inodesNow(ids)
	if err == nil {
		err = v.applied(pos)
	}
	if err != nil {
		return nil, err
	}
	first, bytes := map[FileID]int64{}, map[FileID]int64{}
	v.content.differs = func(id FileID, off, n int64) {
		v.lock.Lock()
		defer v.lock.Unlock()
		if at, ok := first[id]; !ok || off < at {
			first[id] = off
		}
		bytes[id] += n
	}
	for _, i := range before {
		v.content.add(i, i, false)
	}
	if err := v.content.wait(v.ctx); err != nil {
		return nil, err
	}
	ids = slices.Sorted(maps.Keys(first))
	after, _, err := v.inodesNow(ids)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if after[id] == nil || before[id].Stat.Ctime != after[id].Stat.Ctime || inodesDiffer(before[id], after[id]) != "" {
			changing = append(changing, id)
			continue
		}
		v.note(Difference{ID: id, Path: v.pathOf(id), What: "content", Source: describe(before[id], true),
			Here: fmt.Sprintf("%d bytes in differing blocks, starting at offset %d", bytes[id], first[id])})
	}
	return changing, nil
}

// pathOf is where a directory lies here.
func pathOf(t *Tree, dir FileID) string {
	var parts []string
	for depth := 0; dir != replication.RootID && depth < 4096; depth++ {
		up, err := t.Parent(dir)
		if err != nil {
			return fmt.Sprintf("(file id %x)", uint64(dir))
		}
		parts = append(parts, nameIn(t, up, dir))
		dir = up
	}
	slices.Reverse(parts)
	return strings.Join(parts, "/")
}

// nameIn finds a name of an inode in a directory.
func nameIn(t *Tree, dir, id FileID) string {
	name := fmt.Sprintf("(file id %x)", uint64(id))
	_ = eachEntry(t, dir, func(e *tree.Entry) bool { // without its name it is told by its id
		if e.ID == id {
			name = e.Name
		}
		return e.ID != id
	})
	return name
}

// pathOf finds a name of a file, by looking everywhere: it is wanted for the few that differ.
func (v *verifier) pathOf(id FileID) string {
	out := fmt.Sprintf("(file id %x)", uint64(id))
	errFound := context.Canceled
	_ = v.t.Walk(v.ctx, func(d tree.Dir) error {
		for _, e := range d.Entries {
			if e.ID == id {
				out = path.Join(d.Path, e.Name)
				return errFound
			}
		}
		return nil
	})
	return out
}
