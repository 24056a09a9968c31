package archive

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

// comparison brings the mirror to the state of the trees while the service writes. Each value that it copies is at least as new as the
// recorder's position, and all records from there on are applied in order. So the mirror is exact once the recorder has passed the last
// record that a copied value can contain. The changes get reverse deltas like any others, so earlier restore points stay valid.
type comparison struct {
	*session
	full    bool
	touched map[delta.Ref]bool // by records, so that equal times prove nothing
	last    uint64             // the newest record that a copied value can contain
	changed int64              // the latest plausible change time in the trees, in seconds
}

func (s *session) compare(r *Replica, why string) error {
	a := s.a
	s.enter(Syncing, why)
	c := &comparison{session: s, touched: map[delta.Ref]bool{}, last: r.Last}
	s.unlinked, s.observe = map[delta.Ref]bool{}, func(op *replication.Op) { c.touched[delta.Ref{Volume: op.Volume, ID: op.ID}] = true }
	s.again = map[delta.Ref]bool{}
	defer func() { s.unlinked, s.observe = nil, nil }()
	began := a.cfg.now().Unix()
	err := s.change(func() error {
		a.interrupt(why)
		st := &a.st
		c.full, st.Full = c.full || st.Full, true // until it has finished
		for i := len(r.Volumes); i < len(st.Volumes); i++ {
			st.Removed = append(st.Removed, removedVolume{i, st.Volumes[i], st.NextFile})
		}
		if r.Applied < st.Pos.Seq {
			a.keepLead()
		}
		a.markDiverged(r.History, r.Last)
		st.Volumes, st.Lineage, st.Pos, st.History = r.Volumes, r.Lineage, r.History.Last(r.Applied), r.History.Cut(r.Applied)
		st.Partial, st.Current = false, 0
		defer a.publish()
		return a.flush()
	})
	if err != nil {
		return err
	}
	ids := make([][]replication.FileID, len(r.Volumes))
	for i := range ids {
		reply, err := c.ask(feedIDs, delta.Root(uint8(i+1)), 0)
		if err != nil {
			return err
		}
		ids[i] = reply.IDs
		slices.Sort(ids[i])
	}
	if err := c.removeOthers(ids); err != nil {
		return err
	}
	for i := range ids {
		for _, id := range ids[i] {
			if err := c.inode(delta.Ref{Volume: uint8(i + 1), ID: id}); err != nil {
				return err
			}
		}
	}
	for {
		if err := s.pullThrough(c.last); err != nil {
			return err
		}
		if len(s.again) == 0 {
			break
		}
		for r := range s.again {
			delete(s.again, r)
			if err := c.inode(r); err != nil {
				return err
			}
		}
	}
	return s.change(func() error { return c.finish(began) })
}

func (c *comparison) finish(began int64) (err error) {
	a, st := c.a, &c.a.st
	for r := range c.unlinked {
		if err := delta.Collect(store{a}, r); err != nil {
			return err
		}
	}
	if st.Rewinding, err = a.rewinding(); err != nil {
		return err
	}
	if c.full && (!st.Started || st.Damaged != "") { // otherwise the history is still unverified
		st.Scrubbed = st.Running
	}
	if st.Clock.Second > began+delta.MaxStepBack && st.Clock.Second > a.cfg.now().Unix()+delta.MaxStepBack { // the clock was set back during the gap
		st.Clock.Second = 0
	}
	st.Clock.Since = max(began, c.changed) + 1
	if n := len(a.points); n > 0 && a.points[n-1].Until <= began+delta.MaxStepBack && !a.points[n-1].Diverged {
		st.Clock.Since = max(st.Clock.Since, a.points[n-1].Until+1)
	}
	st.Started, st.Comparing, st.Full, a.board.stale = true, false, false, true
	defer a.publish()
	return a.flush()
}

func (c *comparison) ask(kind feedKind, r delta.Ref, from uint64) (*feedResponse, error) {
	reply, err := c.call(feedRequest{kind, r, from})
	if err == nil {
		c.last = max(c.last, reply.Replica.Last)
	}
	return reply, err
}

// workSlice is how long a comparison or a scrub reads before it rests and records.
const workSlice = 50 * time.Millisecond

// pace leaves the disk to the service for a moment, and keeps up with the journal.
func (s *session) pace() error {
	worked := s.a.cfg.uptime() - s.pulled
	if worked < workSlice {
		return s.ctx.Err()
	}
	s.a.mu.Lock()
	rate := s.a.cfg.Limits.ReadRate
	s.a.mu.Unlock()
	rest := min(worked, workSlice) / 2
	if rate > 0 {
		rest = min(time.Duration(float64(s.read)/float64(rate)*float64(time.Second))-worked, 10*time.Second)
	}
	sleep(s.ctx, rest, nil)
	return s.pull()
}

// removeOthers deletes the inodes that the trees do not have. No record may be applied before it has finished.
func (c *comparison) removeOthers(ids [][]replication.FileID) error {
	for after, done := (delta.Ref{}), false; !done; {
		err := c.change(func() error {
			refs, err := c.a.mirror.refs(after, feedPage)
			done = len(refs) == 0
			for _, r := range refs {
				kept := false
				if int(r.Volume) <= len(ids) {
					_, kept = slices.BinarySearch(ids[r.Volume-1], r.ID)
				}
				if after = r; !kept && err == nil {
					err = delta.Remove(store{c.a}, r)
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// inodeOf converts what the tree reports. Content is left to the caller.
func inodeOf(item *tree.Item) (*delta.Inode, error) {
	st := &item.Stat
	n := &delta.Inode{Mode: st.Mode, UID: st.UID, GID: st.GID, Rdev: st.Rdev, Atime: st.Atime, Mtime: st.Mtime, Ctime: st.Ctime, Target: item.Target, Open: st.Nlink == 0}
	if n.Type() == delta.TypeRegular || n.Type() == delta.TypeSymlink {
		n.Size = st.Size
	}
	var err error
	n.Xattrs, err = delta.ParseXattrs(item.Xattrs)
	return n, err
}

func (c *comparison) inode(r delta.Ref) error {
	if err := c.pace(); err != nil {
		return err
	}
	reply, err := c.ask(feedInode, r, 0)
	if err != nil {
		return err
	}
	if reply.Gone {
		return c.remove(r)
	}
	want, err := inodeOf(&reply.Item)
	if err != nil {
		return err
	}
	if changed, _ := replication.SplitTime(want.Ctime); changed <= c.a.cfg.now().Unix()+delta.MaxStepBack {
		c.changed = max(c.changed, changed)
	}
	var equal bool
	if err := c.change(func() (err error) { equal, err = c.setAttributes(r, *want); return err }); err != nil {
		return err
	}
	switch {
	case want.Type() == delta.TypeDir:
		return c.directory(r)
	case want.Type() == delta.TypeRegular && !equal:
		return c.content(r)
	}
	return nil
}

func (c *comparison) remove(r delta.Ref) error {
	return c.change(func() error { return delta.Remove(store{c.a}, r) })
}

// setAttributes stores an inode, and reports whether its content can be assumed to be equal.
func (c *comparison) setAttributes(r delta.Ref, n delta.Inode) (equal bool, err error) {
	s := store{c.a}
	old, err := s.Inode(r)
	if err == nil && old != nil && old.Type() != n.Type() {
		old, err = nil, delta.Remove(s, r)
	}
	if err != nil {
		return false, err
	}
	equal = old != nil && old.Size == n.Size && old.Mtime == n.Mtime && old.Ctime == n.Ctime
	if equal && old.SameAccess(&n) && old.Open == n.Open {
		return !c.full && !c.touched[r], nil
	}
	switch size := n.Size; {
	case n.Type() != delta.TypeRegular:
	case old == nil:
		n.Content = s.NewContent()
	default:
		n.Content, n.Size = old.Content, old.Size
		err := delta.Resize(s, &n, size)
		if errors.Is(err, errDamaged) { // its new last block cannot be read, so the content is copied again
			n.Content, err = s.NewContent(), nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, s.SetInode(r, &n)
}

// listDir reads a directory of the trees. The map is nil if the directory no longer exists.
func listDir(r delta.Ref, ask func(feedKind, delta.Ref, uint64) (*feedResponse, error)) (map[string]replication.FileID, error) {
	all := map[string]replication.FileID{}
	for cookie := uint64(0); ; {
		reply, err := ask(feedList, r, cookie)
		if err != nil || reply.Gone {
			return nil, err
		}
		for _, e := range reply.Entries {
			all[e.Name], cookie = e.ID, e.Cookie
		}
		if len(reply.Entries) == 0 {
			return all, nil
		}
	}
}

func (c *comparison) directory(r delta.Ref) error {
	want, err := listDir(r, c.ask)
	if err != nil {
		return err
	}
	if want == nil {
		return c.remove(r)
	}
	s := store{c.a}
	err = c.change(func() error {
		return delta.Each(s, r, func(e delta.Entry) error {
			if id, ok := want[e.Name]; !ok {
				return s.SetEntry(delta.Name{Dir: r, Name: e.Name}, 0)
			} else if id == e.ID {
				delete(want, e.Name)
			}
			return nil
		})
	})
	for name, id := range want {
		if err == nil {
			err = c.change(func() error { return s.SetEntry(delta.Name{Dir: r, Name: name}, id) })
		}
	}
	return err
}

func (c *comparison) content(r delta.Ref) error {
	for off, done := int64(0), false; ; {
		reply, err := c.ask(feedRead, r, uint64(off))
		if err != nil {
			return err
		}
		if reply.Gone {
			return c.remove(r)
		}
		if err := c.change(func() (err error) { done, err = c.setData(r, off, reply.Off, reply.Data); return err }); err != nil || done {
			return err
		}
		off = reply.Off + delta.Blocks(int64(len(reply.Data)))*delta.BlockSize
		if err := c.pace(); err != nil {
			return err
		}
	}
}

// setData stores a hole from from to off, and then data. It ignores what lies beyond the size in the mirror: records will bring that.
func (c *comparison) setData(r delta.Ref, from, off int64, data []byte) (done bool, err error) {
	s := store{c.a}
	n, err := s.Inode(r)
	if err != nil || n == nil || n.Type() != delta.TypeRegular {
		return true, err
	}
	before, files := c.a.pending.bytes, c.a.st.NextFile
	if err := delta.Zero(s, n.Content, from, min(off, max(delta.Blocks(n.Size)*delta.BlockSize, n.Size))); err != nil {
		return false, err
	}
	data = data[:max(min(int64(len(data)), n.Size-off), 0)]
	if len(data) > 0 {
		have := make([]byte, delta.Blocks(int64(len(data)))*delta.BlockSize)
		first := delta.Block{Content: n.Content, No: off / delta.BlockSize}
		err := c.a.readAgainst(first, have, data)
		if err != nil && !errors.Is(err, errDamaged) {
			return false, err
		}
		for i, block := range slices.Collect(slices.Chunk(padded(data), delta.BlockSize)) {
			if err != nil || !bytes.Equal(block, have[i*delta.BlockSize:][:delta.BlockSize]) {
				if err := s.SetBlock(delta.Block{Content: n.Content, No: first.No + int64(i)}, block); err != nil {
					return false, err
				}
			}
		}
	}
	if c.a.pending.bytes != before || c.a.st.NextFile != files { // a Diff finds changed blocks through their inode
		err = s.SetInode(r, n)
	}
	return off >= n.Size-int64(len(data)), err
}

// padded extends data with zeros to whole blocks.
func padded(data []byte) []byte {
	return append(slices.Clip(data), make([]byte, int(delta.Blocks(int64(len(data))))*delta.BlockSize-len(data))...)
}
