package archive

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// scrub verifies the mirror against the trees, and everything against its checksums. Recording continues meanwhile.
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
	due := a.scrubDue()
	volumes, m := len(a.st.Volumes), a.mirror
	a.mu.Unlock()
	if !due {
		return nil
	}
	c := &scrub{session: s}
	s.observe = c.note
	defer func() { s.observe = nil }()
	var found uint64
	var survey bool // it follows a finding, so it cannot end the report
	a.damage.with(func() { found, survey = a.damage.found, a.damage.scrub })
	err := c.checksums(m)
	for i := 0; i < volumes && err == nil; i++ {
		err = c.volume(uint8(i + 1))
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.publish()
	switch {
	case s.resets != a.resets:
		return errRestart
	case errors.Is(err, errDiffers):
		a.cfg.Log.Error("the archive is damaged", "err", err)
		a.st.Damaged, a.st.Full = err.Error()+", so earlier restore points of that file may be wrong", true
		a.interrupt(errDiffers.Error())
		return errRestart
	case err == nil:
		a.st.Scrubbed, a.st.Damaged = a.st.Running, ""
		d := &a.damage
		d.with(func() {
			if !survey && d.found == found && len(d.blocks) == 0 && a.st.LostUntil <= a.st.Running {
				d.report, d.outcome = "", ""
			}
			d.scrub = false
		})
	}
	return err
}

// scrubDue requires mu.
func (a *Archive) scrubDue() (due bool) {
	since, every, d := a.st.Running-a.st.Scrubbed, a.cfg.Limits.Scrub, &a.damage
	d.with(func() {
		repaired := d.report != "" && len(d.blocks) == 0 && a.st.LostUntil <= a.st.Running
		due = d.scrub || d.overflow && len(d.blocks) == 0 || repaired && since >= recheckAfter
		d.overflow = d.overflow && len(d.blocks) > 0
	})
	return due || every > 0 && since >= every || a.st.Legacy != nil
}

// checksums reads everything in the archive. The reads report damaged blocks, and the scrub continues past them.
func (c *scrub) checksums(m *mirror) error {
	a := c.a
	paced := func(bytes int64) error {
		c.read += bytes
		return c.pace()
	}
	if err := m.verifyMeta(c.pace); err != nil {
		return err
	}
	var files []delta.File
	for at, done := (delta.Block{}), false; !done; {
		var read int64
		err := c.change(func() (err error) {
			if a.st.Legacy != nil {
				read, err = a.sumLegacy()
			} else if read, err = a.verifyContents(&at); read == 0 {
				done, files = true, slices.Clone(a.files)
			}
			return err
		})
		if err := cmp.Or(err, paced(read)); err != nil {
			return err
		}
	}
	for _, f := range slices.Backward(files) {
		x, err := a.index(f.No)
		if err == nil {
			err = m.verifyFrames(a.deltaPath(f.No), x, paced)
		}
		if errors.Is(err, errExpired) || isDamage(err) { // the older files are gone or unreachable too
			break
		}
		if err := cmp.Or(err, c.pace()); err != nil {
			return err
		}
	}
	return nil
}

// verifyContents reads the next blocks of the live and deleted files, and advances at. mu is held.
func (a *Archive) verifyContents(at *delta.Block) (read int64, err error) {
	page, err := a.mirror.page(at)
	buf := make([]byte, len(page)*delta.BlockSize)
	a.reader.closeFiles() // an open file would hide that it was deleted
	for len(page) > 0 && err == nil {
		first, n := page[0].Block, 1
		for n < len(page) && page[n].Block == (delta.Block{Content: first.Content, No: first.No + int64(n)}) {
			n++
		}
		if page = page[n:]; !a.expired[first.Content] {
			if err = a.mirror.Read(first, buf[:n*delta.BlockSize]); errors.Is(err, errDamaged) {
				err = nil
			}
		}
	}
	return int64(len(buf)), err
}

func (m *mirror) verifyMeta(pace func() error) error {
	for _, bucket := range allBuckets {
		for from := []byte{}; from != nil; {
			var next []byte
			count := 0
			err := m.scan(bucket, nil, from, func(key, _ []byte) bool {
				if count++; count == feedPage {
					next = slices.Clone(key)
				}
				return next == nil
			})
			if err := cmp.Or(err, pace()); err != nil {
				return err
			}
			from = next
		}
	}
	return nil
}

func (m *mirror) verifyFrames(path string, x *index, pace func(bytes int64) error) error {
	for _, f := range x.frames {
		raw, err := readFrame(path, f)
		if err != nil && (!isDamage(err) || errors.Is(err, fs.ErrNotExist)) { // the file may have expired
			return err
		}
		for i := range max(len(f.sums), 1) {
			m.oldBlock(path, f, raw, i)
		}
		if err := pace(f.len); err != nil {
			return err
		}
	}
	return nil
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
		if patch, err := c.a.isPatch(c.watched); patch || err != nil {
			return err
		}
		n, err := c.a.pending.Inode(c.watched)
		ok := false
		if err == nil && n != nil {
			ok, err = equal(n)
		}
		if err == nil && !ok {
			path, _ := delta.PathOf(c.a.pending, c.watched)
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
				err = c.a.readAgainst(delta.Block{Content: n.Content, No: no}, have, data)
				if errors.Is(err, errDamaged) { // it waits for a repair from another node
					return true, nil
				}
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
