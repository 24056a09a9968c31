package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// scrub verifies the mirror against the trees, and reads all delta files. Recording continues meanwhile.
//
// It reads a value from a tree, records up to the last operation that the value can contain, and compares unless one of those operations touched it.
type scrub struct {
	*session
	watched delta.Ref
	changed bool           // by anything but a write
	written []delta.Extent // blocks
	last    uint64
}

var errDiffers = errors.New("the mirror differed from the replica")

func (s *session) scrubIfDue() error {
	a := s.a
	a.mu.Lock()
	due := a.cfg.Limits.Scrub > 0 && a.st.Running-a.st.Scrubbed >= a.cfg.Limits.Scrub
	volumes, files := len(a.st.Volumes), slices.Clone(a.files)
	a.mu.Unlock()
	if !due {
		return nil
	}
	c := &scrub{session: s}
	s.observe = c.note
	defer func() { s.observe = nil }()
	damage, err := c.deltas(files)
	for i := 0; i < volumes && err == nil; i++ {
		err = c.volume(uint8(i + 1))
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.publish()
	switch {
	case errors.Is(err, errDiffers):
		a.cfg.Log.Error("the archive is damaged", "err", err)
		a.st.Damaged, a.st.Full = err.Error()+", so earlier restore points of that file may be wrong", true
		a.interrupt(errDiffers.Error())
		return errRestart
	case err == nil:
		a.st.Scrubbed, a.st.Damaged = a.st.Running, damage
	}
	return err
}

func (c *scrub) deltas(files []fileInfo) (damage string, err error) {
	for _, f := range slices.Backward(files) {
		x, bad := readIndex(c.a.deltaPath(f.No), f.No)
		for i := 0; bad == nil && i < len(x.frames); i++ {
			_, bad = readFrame(c.a.deltaPath(f.No), x.frames[i])
			c.read += x.frames[i].len
			if err := c.pace(); err != nil {
				return "", err
			}
		}
		if bad != nil {
			return c.a.damaged(f.No, bad), nil
		}
		if err := c.pace(); err != nil {
			return "", err
		}
	}
	return "", nil
}

// damaged ends the archive at a delta file that cannot be read, and returns what it reports. It ignores a file that has expired.
func (a *Archive) damaged(no uint64, cause error) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.publish()
	if len(a.files) == 0 || a.files[0].No > no {
		return ""
	}
	a.cfg.Log.Error("the archive is damaged", "err", cause)
	a.st.Damaged = cause.Error()
	if (errors.Is(cause, errDamaged) || errors.Is(cause, fs.ErrNotExist)) && !(a.written && no == a.st.NextFile-1) {
		a.st.Damaged += ", so the restore points before it were deleted"
		a.closeSnapshots(cause, func(s *Snapshot) bool { return s.Point.File <= no })
		if err := a.expireThrough(no); err != nil {
			a.cfg.Log.Warn("cannot delete restore points", "err", err)
		}
	}
	return a.st.Damaged
}

func (c *scrub) note(op *replication.Op) {
	switch id := c.watched.ID; {
	case op.Volume != c.watched.Volume || op.ID != id && op.Parent != id && op.NewParent != id && op.Before != id:
	case op.Kind == replication.Write:
		c.written = append(c.written, delta.Extent{From: op.Off / delta.BlockSize, To: delta.Blocks(op.Off + int64(len(op.Data)))})
	default:
		c.changed = true
	}
}

func (c *scrub) ask(kind feedKind, r delta.Ref, from uint64) (*feedResponse, error) {
	reply, err := c.call(feedRequest{kind, r, from})
	if err == nil {
		c.last = reply.Replica.Last
	}
	return reply, err
}

// watch begins the verification of one value.
func (c *scrub) watch(r delta.Ref) error {
	err := c.pace()
	c.watched, c.changed, c.written = r, false, nil
	return err
}

// verify calls equal with the inode in the mirror, unless the inode has changed since watch.
func (c *scrub) verify(equal func(*delta.Inode) (bool, error)) error {
	if err := c.pullThrough(c.last); err != nil || c.changed {
		return err
	}
	return c.change(func() error {
		n, err := c.a.pending.Inode(c.watched)
		ok := false
		if err == nil && n != nil {
			ok, err = equal(n)
		}
		if err == nil && !ok {
			path, _ := pathOf(c.a.pending, c.watched)
			err = fmt.Errorf("%w at %q in volume %s", errDiffers, "/"+joinPath(path), c.a.st.Volumes[c.watched.Volume-1])
		}
		return err
	})
}

func (c *scrub) volume(volume uint8) error {
	reply, err := c.ask(feedIDs, delta.Root(volume), 0)
	for i := 0; err == nil && i < len(reply.IDs); i++ {
		err = c.inode(delta.Ref{Volume: volume, ID: reply.IDs[i]})
	}
	return err
}

func (c *scrub) inode(r delta.Ref) error {
	if err := c.watch(r); err != nil {
		return err
	}
	reply, err := c.ask(feedInode, r, 0)
	if err != nil || reply.Gone {
		return err
	}
	want, err := inodeOf(&reply.Item)
	if err != nil {
		return err
	}
	var entries map[string]replication.FileID
	if want.Type() == delta.TypeDir {
		if entries, err = listDir(r, c.ask); entries == nil {
			return err
		}
	}
	err = c.verify(func(n *delta.Inode) (bool, error) {
		have := map[string]replication.FileID{}
		err := delta.Each(c.a.pending, r, func(e delta.Entry) error { have[e.Name] = e.ID; return nil })
		return len(c.written) > 0 || n.SameAccess(want) && n.Size == want.Size && maps.Equal(have, entries), err
	})
	for off := int64(0); err == nil && want.Type() == delta.TypeRegular && off < want.Size; {
		off, err = c.data(r, off, want.Size)
	}
	return err
}

// data verifies the next hole and the data after it, and returns where to continue.
func (c *scrub) data(r delta.Ref, from, size int64) (next int64, err error) {
	if err := c.watch(r); err != nil {
		return 0, err
	}
	reply, err := c.ask(feedRead, r, uint64(from))
	if err != nil || reply.Gone {
		return size, err
	}
	first, data := delta.Blocks(min(reply.Off, size)), padded(slices.Clone(reply.Data))
	if reply.Off >= size {
		data = nil
	}
	end := first + int64(len(data)/delta.BlockSize)
	return end * delta.BlockSize, c.verify(func(n *delta.Inode) (bool, error) {
		extents, err := c.a.pending.Extents(n.Content, delta.Extent{From: from / delta.BlockSize, To: first})
		buf := make([]byte, feedChunk)
		for _, e := range append(extents, delta.Extent{From: first, To: end}) {
			for no := e.From; no < e.To && err == nil; no += feedChunk / delta.BlockSize {
				have := buf[:min((e.To-no)*delta.BlockSize, feedChunk)]
				err = c.a.pending.Read(delta.Block{Content: n.Content, No: no}, have)
				for at := no; len(have) > 0 && err == nil; at, have = at+1, have[delta.BlockSize:] {
					block := have[:delta.BlockSize]
					equal := at < first && delta.IsZero(block) || at >= first && bytes.Equal(block, data[(at-first)*delta.BlockSize:][:delta.BlockSize])
					if !equal && !slices.ContainsFunc(c.written, func(w delta.Extent) bool { return at >= w.From && at < w.To }) {
						return false, nil
					}
				}
			}
		}
		return true, err
	})
}
