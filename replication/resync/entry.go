package resync

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// apply carries an operation out that has no record.
func (t *target) apply(op replication.Op) error {
	op.Volume = t.opt.Volume
	a, err := t.t.Apply(&op)
	if err == nil && a.Missing {
		err = fmt.Errorf("cannot apply %v to file id %x: file id %x does not exist on this replica: %w", op.Kind, uint64(op.ID), uint64(a.Lacks), unix.ESTALE)
	}
	return err
}

// entry brings one entry to the source's state, and the inode, if it was not visited.
func (t *target) entry(dir FileID, i *tree.Item) error {
	here, err := t.t.Entry(dir, i.Name)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	created, placed := false, false
	if err != nil || here.ID != i.ID || !here.SameKind(i) {
		if here, created, err = t.replace(dir, i, here.ID); err != nil {
			return err
		}
		placed = true
	}
	if !t.visited.add(i.ID) {
		if placed { // another name of it: the disk has noted a change
			return t.change(i.ID, i.Stat.Ctime)
		}
		return nil
	}
	return t.visit(i, &here, created)
}

// replace puts the inode where something else, or nothing, is.
func (t *target) replace(dir FileID, i *tree.Item, was FileID) (here tree.Item, created bool, err error) {
	if was != 0 {
		t.taken++
	}
	if err := t.t.Unplace(dir, i.Name); err != nil { // also of what has no file id
		return here, false, err
	}
	if here, err = t.reusable(i); err == nil {
		if err = t.t.Place(i.ID, dir, i.Name); err == nil {
			t.placed++
			return here, false, nil
		}
	}
	if gone(err) { // it may be known here by its id all the same: when it was taken off the disk by somebody else
		if err := t.t.Discard(i.ID); err != nil && !gone(err) {
			return here, false, err
		}
		t.created++
		return *i, true, t.apply(i.Creation(dir))
	}
	return here, false, err
}

// reusable returns this replica's inode with the ID of i, or ESTALE if there is none. After a fork, the ID can belong
// to an inode of another kind. That one is discarded with everything below it, except what was visited by ID already.
func (t *target) reusable(i *tree.Item) (tree.Item, error) {
	here, err := t.t.Inode(i.ID)
	if err != nil || here.SameKind(i) {
		return here, err
	}
	for dirs := []FileID{i.ID}; here.Type == unix.S_IFDIR && len(dirs) > 0; {
		below, err := t.parkVisited(dirs[0])
		if err != nil && !gone(err) {
			return here, err
		}
		dirs = append(dirs[1:], below...)
	}
	if err := t.t.Discard(i.ID); err != nil {
		return here, err
	}
	return here, unix.ESTALE
}

// parkVisited takes the visited inodes out of a directory that will be removed, and returns its remaining subdirectories.
func (t *target) parkVisited(dir FileID) (subdirs []FileID, err error) {
	entries, err := t.entries(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		switch {
		case t.visited.has(e.ID):
			t.taken++
			if err := t.t.Unplace(dir, e.Name); err != nil {
				return nil, err
			}
		case e.Type == unix.S_IFDIR:
			subdirs = append(subdirs, e.ID)
		}
	}
	return subdirs, nil
}

// visit brings an inode to the source's state. here is what it is; of one that was created only size and access time differ.
func (t *target) visit(i, here *tree.Item, created bool) error {
	t.inodes.Add(1)
	if !created {
		if err := t.attributes(i, here); err != nil {
			return err
		}
	}
	equal := !created && here.Stat.Mtime == i.Stat.Mtime
	switch {
	case i.Type == unix.S_IFDIR:
		t.stack = append(t.stack, found{i.ID, created})
		return nil
	case i.Type == unix.S_IFREG && created && i.Stat.Size > 0:
		t.content.add(i, nil, false)
		return nil
	case i.Type == unix.S_IFREG && !created && max(i.Stat.Size, here.Stat.Size) > 0 && t.mayDiffer(i, here):
		return t.compareLater(i, here)
	case !equal:
		if err := t.times(i); err != nil {
			return err
		}
	}
	return t.change(i.ID, i.Stat.Ctime)
}

// sameVersion reports whether two replicas of a file were last changed by the same operation (D25). The proof is the ctime, which
// applications cannot set. An older source does not send it, so the content is compared instead.
func sameVersion(i, here *tree.Item) bool {
	a, b := &i.Stat, &here.Stat
	return a.Ctime != replication.NoTime && a.Ctime == b.Ctime && a.Mtime == b.Mtime && a.Size == b.Size
}

// partly reports whether an existing file can differ only in the ranges of TargetOptions.Only.
func (t *target) partly(i, here *tree.Item) bool {
	return t.opt.Only != nil && (!t.opt.Only.Incomplete || sameVersion(i, here))
}

// mayDiffer reports whether the size or the content of an existing file needs attention.
func (t *target) mayDiffer(i, here *tree.Item) bool {
	if t.partly(i, here) {
		return here.Stat.Size != i.Stat.Size || len(t.opt.Only.In(t.opt.Volume, i.ID)) > 0
	}
	return t.opt.Full || t.opt.Only != nil || !sameVersion(i, here)
}

// compareLater queues an existing file. If it will shrink, a snapshot saves its end now, so that
// many files share one sync.
func (t *target) compareLater(i, here *tree.Item) error {
	t.content.add(i, here, t.partly(i, here))
	return t.t.Prepare(replication.Op{Kind: replication.SetAttr, ID: i.ID, Valid: replication.ValidSize, Len: i.Stat.Size})
}

// change gives an inode the source's change time, when all else is done to it.
func (t *target) change(id FileID, at int64) error {
	if at == replication.NoTime {
		return nil // an older source does not tell it
	}
	return t.t.SetChangeTime(id, at)
}

func (t *target) times(i *tree.Item) error {
	return t.apply(replication.Op{Kind: replication.SetAttr, ID: i.ID, Valid: replication.ValidMtime | replication.ValidAtime, Atime: i.Stat.Atime, Time: i.Stat.Mtime})
}

// attributes sets mode, owner and extended attributes, where they differ.
func (t *target) attributes(i, here *tree.Item) error {
	changed, err := t.t.MatchAttributes(i, here)
	if changed {
		t.changed++
	}
	return err
}

func row(b []byte) map[string]string { return tree.XattrMap(b) }

// finish takes away what the directory has and the source's has not, and gives it its attributes and times.
func (t *target) finish(d *dir) error {
	if !d.fresh {
		names, _, err := t.t.Names(d.id, math.MaxInt) // also those without a file id
		if err != nil {
			return err
		}
		for _, name := range names {
			if _, ok := d.seen[maphash.String(t.seed, name)]; !ok {
				t.taken++
				if err := t.t.Unplace(d.id, name); err != nil {
					return err
				}
			}
		}
	}
	here, err := t.t.Inode(d.id)
	if err != nil {
		return err
	}
	if err := t.attributes(&d.self, &here); err != nil {
		return err
	}
	if d.fresh || here.Stat.Mtime != d.self.Stat.Mtime {
		if err := t.times(&d.self); err != nil {
			return err
		}
	}
	return t.change(d.id, d.self.Stat.Ctime)
}

// entries lists a directory as a whole: not every file system lists well what shrinks meanwhile.
func (t *target) entries(dir FileID) (out []tree.Entry, err error) {
	err = eachEntry(t.t, dir, func(e *tree.Entry) bool { out = append(out, *e); return true })
	return out, err
}

// eachEntry calls fn with the entries of a directory, as they are by then, until it says no.
func eachEntry(t *Tree, dir FileID, fn func(*tree.Entry) bool) error {
	for cookie := uint64(0); ; {
		es, err := t.ReadDir(dir, cookie, 1024)
		if err != nil || len(es) == 0 {
			return err
		}
		for i := range es {
			if !fn(&es[i]) {
				return nil
			}
		}
		cookie = es[len(es)-1].Cookie
	}
}

// nodes asks for inodes by their ids and calls fn with those that the source has, and lost, if it is not nil, with the ids of the others.
func (t *target) nodes(ids []FileID, fn func(*tree.Item) error, lost func(FileID)) error {
	c := make(chan *message, min(len(ids), mostAhead))
	asked := 0
	for answered := range ids {
		for ; asked < min(len(ids), answered+mostAhead); asked++ {
			if err := t.ask(message{kind: mInode, id: ids[asked]}, c); err != nil {
				return err
			}
		}
		m, err := t.take(c)
		if err != nil {
			return err
		}
		if m.kind != mNode || m.flags&fGone == 0 && (len(m.items) != 1 || m.items[0].ID != m.id) {
			return fmt.Errorf("%w: expected a reply about an inode", ErrFrame)
		}
		if m.flags&fGone == 0 {
			if err := fn(&m.items[0]); err != nil {
				return err
			}
		} else if lost != nil {
			lost(m.id)
		}
	}
	return nil
}

// byID visits an inode that no listing showed. It gets its place from the redo.
func (t *target) visitByID(i *tree.Item) error {
	if !t.visited.add(i.ID) {
		return nil
	}
	t.byID++
	here, err := t.reusable(i)
	if err != nil && !gone(err) {
		return err
	}
	created := err != nil
	if created {
		op := i.Creation(0)
		op.Volume = t.opt.Volume
		t.created++
		if err := t.t.MakeParked(&op); err != nil {
			return err
		}
		here = *i
	}
	return t.visit(i, &here, created)
}

// unvisited asks for what the follower has and no listing showed, until there is nothing new.
func (t *target) unvisited() error {
	var void idSet // not on the source
	for {
		var ids []FileID
		t.t.IDs(func(id FileID) bool {
			if !t.visited.has(id) && void.add(id) {
				ids = append(ids, id)
			}
			return true
		})
		if len(ids) == 0 {
			return nil
		}
		if err := t.nodes(ids, t.visitByID, nil); err != nil {
			return err
		}
		if err := t.walk(); err != nil {
			return err
		}
	}
}

// openOnes visits what is open on the source without a name.
func (t *target) openOnes() (open []FileID, err error) {
	c := make(chan *message, 1)
	if err := t.ask(message{kind: mOpen}, c); err != nil {
		return nil, err
	}
	var ids []FileID
	for last := false; !last; {
		m, err := t.take(c)
		if err != nil {
			return nil, err
		}
		if m.kind != mOpens {
			return nil, fmt.Errorf("%w: expected a list of open files", ErrFrame)
		}
		ids, last = append(ids, m.ids...), m.flags&fLast != 0
	}
	err = t.nodes(ids, func(i *tree.Item) error {
		if i.Stat.Nlink == 0 || i.Type == unix.S_IFDIR {
			open = append(open, i.ID)
		}
		return t.visitByID(i)
	}, nil)
	if err != nil {
		return nil, err
	}
	return open, t.walk()
}

// clear removes what is not on the source, after everything that is was taken out of it.
func (t *target) clear() error {
	var void []FileID
	t.t.IDs(func(id FileID) bool {
		if !t.visited.has(id) {
			void = append(void, id)
		}
		return true
	})
	for _, id := range void {
		if i, err := t.t.Inode(id); gone(err) || err == nil && i.Type != unix.S_IFDIR {
			continue
		} else if err != nil {
			return err
		}
		if _, err := t.parkVisited(id); err != nil {
			return err
		}
	}
	return t.t.DropLimbo(t.visited.has)
}
