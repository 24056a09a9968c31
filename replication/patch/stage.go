package patch

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

const (
	fileMode  = unix.S_IFREG | 0o600
	blockSize = 4096
)

// stage writes the patch and commits it. Before the commit it changes nothing outside the staging directories (R3).
func (w *writer) stage(past []Past) error {
	h := header{number: w.Pending.Number, attempt: w.Pending.Attempt, inPlace: Prepare(w.Pending).InPlace, source: w.Pending.To}
	var stagers []*stager
	for i, v := range w.Volumes {
		changes, err := past[i].Changes() // before the staging directory is one of them
		if err := errors.Join(err, checkNameFree(v.Tree)); err != nil {
			return err
		}
		dir, err := w.create(uint8(i+1), replication.RootID, replication.RewindDir, stagingMode)
		if err != nil {
			return err
		}
		h.staging = append(h.staging, dir)
		stagers = append(stagers, &stager{writer: w, volume: uint8(i + 1), tree: v.Tree, past: past[i], changes: changes, dir: dir, recreated: map[ID]ID{}})
	}
	d, err := newDraft(w, h)
	if err != nil {
		return err
	}
	if h.inPlace { // the draft must keep the restore point even if only the standby gets the commit
		if err := errors.Join(w.finish(d.writeHeader()), w.Barrier()); err != nil {
			return err
		}
	}
	for _, s := range stagers {
		s.draft = d
	}
	for _, step := range []func(*stager) error{(*stager).recreate, (*stager).names, (*stager).shrink, (*stager).inodes, (*stager).reserve} {
		for _, s := range stagers {
			if err := w.finish(step(s)); err != nil {
				return err
			}
		}
	}
	if err := d.close(); err != nil {
		return err
	}
	return w.advance(h.staging[0], d.file, draftName, patchName)
}

// stager stages one volume.
type stager struct {
	*writer
	draft  *draft
	volume uint8
	tree   *tree.Tree
	past   Past
	dir    ID // the staging directory

	changes   []Change
	pairs     []pair
	recreated map[ID]ID   // the new ID of each inode that no longer exists
	renamed   map[ID]bool // directories whose entries differ, which gives them a new mtime
	growth    int64

	want, have []byte
}

// now returns the present ID of an inode of the past.
func (s *stager) now(id ID) ID { return cmp.Or(s.recreated[id], id) }

// recreate makes an empty inode in the staging directory for each one that was deleted. IDs are never reused (D12).
func (s *stager) recreate() error {
	listed, reused := map[ID]bool{}, false
	for _, c := range s.changes {
		s.Progress()
		p, err := pairOf(s.past, s.tree, c)
		if err := errors.Join(err, s.ctx.Err()); err != nil {
			return err
		}
		s.pairs, listed[c.ID] = append(s.pairs, p), true
		if !p.wanted || p.kept() {
			continue
		}
		reused = reused || p.exists
		id := s.tree.NextID()
		op := replication.Op{Kind: replication.Create, ID: id, Parent: s.dir, Name: parkedName(id), Mode: p.want.Stat.Mode,
			UID: p.want.Stat.UID, GID: p.want.Stat.GID, Rdev: p.want.Stat.Rdev, Data: []byte(p.want.Target)}
		if err := s.do(s.volume, op); err != nil {
			return err
		}
		s.recreated[c.ID] = id
	}
	if reused { // its entry looks unchanged, and could be in any directory
		return s.addDirectories(replication.RootID, listed)
	}
	return nil
}

// addDirectories adds a directory of the past, and all below it, to those that are compared.
func (s *stager) addDirectories(id ID, listed map[ID]bool) error {
	s.Progress()
	p, err := pairOf(s.past, s.tree, Change{ID: id})
	if err != nil || !p.wanted || p.want.Type != unix.S_IFDIR {
		return err
	}
	if !listed[id] {
		s.pairs = append(s.pairs, p)
	}
	children, err := s.past.Entries(id)
	for _, child := range children {
		if err := s.addDirectories(child, listed); err != nil {
			return err
		}
	}
	return errors.Join(err, s.ctx.Err())
}

// names adds the directory entries that differ to the patch.
func (s *stager) names() error {
	s.renamed = map[ID]bool{}
	parked, placed := map[ID]bool{}, map[ID]string{}
	for _, id := range s.recreated {
		parked[id] = true
	}
	compare := func(dir ID, want map[string]ID) error {
		s.Progress()
		list, err := entries(s.tree, dir)
		if err != nil {
			return err
		}
		have := map[string]ID{}
		for _, e := range list {
			have[e.Name] = e.ID
		}
		names := slices.Sorted(maps.Keys(want))
		for _, e := range list {
			if want[e.Name] == 0 {
				names = append(names, e.Name)
			}
		}
		for _, name := range names {
			id := s.now(want[name])
			if id == have[name] || dir == replication.RootID && name == replication.RewindDir {
				continue
			}
			s.renamed[dir], parked[have[name]], placed[id] = true, true, name
			if err := s.draft.add(s.volume, replication.Op{Kind: replication.Link, ID: id, Parent: dir, Name: name}); err != nil {
				return err
			}
		}
		return s.ctx.Err()
	}
	for i := range s.pairs {
		p := &s.pairs[i]
		if p.wanted && p.want.Type == unix.S_IFDIR {
			want, err := s.past.Entries(p.ID)
			if err == nil {
				err = compare(s.now(p.ID), want)
			}
			if err != nil {
				return err
			}
		}
		if p.exists && p.have.Type == unix.S_IFDIR && !p.kept() { // it will be deleted, and may contain what is wanted
			if err := compare(p.ID, nil); err != nil {
				return err
			}
		}
	}
	return s.checkPlaced(placed, parked)
}

// checkPlaced makes sure before the commit that the patch can be applied, even if the archive has missed a difference.
func (s *stager) checkPlaced(placed map[ID]string, parked map[ID]bool) error {
	delete(placed, 0)
	for id, name := range placed {
		if st, err := s.tree.Stat(id); err != nil || isDir(st.Mode) && !parked[id] {
			return fmt.Errorf("the archive on this node does not match the volume at %q (file id %x)", name, uint64(id))
		}
	}
	return nil
}

// inodes adds contents and attributes to the patch. The content of recreated files is written directly, unless the rewind is in place.
func (s *stager) inodes() error {
	s.want, s.have = make([]byte, writeSize), make([]byte, writeSize)
	for i := range s.pairs {
		p := &s.pairs[i]
		if p.exists && !p.kept() && p.have.Type != unix.S_IFDIR {
			s.draft.files++
		}
		if !p.wanted {
			continue
		}
		written, err := s.content(p)
		if err != nil {
			return err
		}
		if p.kept() && !written && !s.renamed[p.ID] && sameAttributes(&p.want, &p.have) {
			continue
		}
		if p.want.Type != unix.S_IFDIR {
			s.draft.files++
		}
		for _, op := range attributes(p) {
			op.ID = s.now(p.ID)
			if err := s.draft.add(s.volume, op); err != nil {
				return err
			}
		}
	}
	return nil
}

// content restores the blocks of a file that differ, and reports whether there were any.
func (s *stager) content(p *pair) (written bool, err error) {
	ranges, err := p.ranges(s.past)
	if err != nil || p.want.Type != unix.S_IFREG {
		return false, err
	}
	emit := s.do
	var live *tree.File // nil: the file begins empty
	switch {
	case !p.kept():
	case p.Whole:
		emit, written = s.draft.add, true
		err = emit(s.volume, replication.Op{Kind: replication.SetAttr, ID: p.ID, Valid: replication.ValidSize})
	default:
		emit = s.draft.add
		if live, err = s.tree.OpenFile(p.ID); err == nil {
			defer live.Close()
		}
	}
	if err != nil {
		return false, err
	}
	if s.draft.inPlace {
		emit = func(volume uint8, op replication.Op) error { return s.draft.add(volume, reference(op, p.ID)) }
	}
	before := s.draft.bytes
	for _, r := range ranges {
		for off, end := r.Off, r.Off+r.Len; off < end; off += writeSize {
			s.Progress()
			want, have := s.want[:min(writeSize, end-off)], s.have[:min(writeSize, end-off)]
			if err := errors.Join(s.past.ReadAt(p.ID, want, off), readLive(live, p.have.Stat.Size, have, off), s.ctx.Err()); err != nil {
				return false, err
			}
			for _, d := range differing(want, have) {
				s.draft.bytes += d.Len
				if err := emit(s.volume, replication.Op{Kind: replication.Write, ID: s.now(p.ID), Off: off + d.Off, Data: want[d.Off:][:d.Len]}); err != nil {
					return false, err
				}
			}
		}
	}
	if p.kept() || s.draft.inPlace {
		s.growth += p.growth(s.draft.bytes - before)
	}
	return written || s.draft.bytes > before, nil
}

// readLive fills b from a file, with zeros beyond its end.
func readLive(f *tree.File, size int64, b []byte, off int64) error {
	clear(b)
	if f == nil || off >= size {
		return nil
	}
	_, err := f.ReadAt(b[:min(int64(len(b)), size-off)], off)
	return err
}

// differing returns the runs of blocks in which two buffers of the same length differ.
func differing(a, b []byte) (out []Range) {
	for off := 0; off < len(a); off += blockSize {
		end := min(off+blockSize, len(a))
		if bytes.Equal(a[off:end], b[off:end]) {
			continue
		}
		if n := len(out); n > 0 && out[n-1].Off+out[n-1].Len == int64(off) {
			out[n-1].Len += int64(end - off)
		} else {
			out = append(out, Range{int64(off), int64(end - off)})
		}
	}
	return out
}

// reserve occupies the space by which files will grow, so that a full disk shows before the commit.
func (s *stager) reserve() error {
	if s.growth <= 0 {
		return nil
	}
	id, err := s.create(s.volume, s.dir, reserveName, fileMode)
	if err != nil {
		return err
	}
	if err = s.do(s.volume, replication.Op{Kind: replication.Fallocate, ID: id, Len: s.growth}); errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	}
	return err
}

func xattrs(i *tree.Item) map[string]string { return tree.XattrMap(i.Xattrs) }

func sameAttributes(a, b *tree.Item) bool {
	x, y := &a.Stat, &b.Stat
	return x.Mode == y.Mode && x.UID == y.UID && x.GID == y.GID && x.Mtime == y.Mtime && (a.Type != unix.S_IFREG || x.Size == y.Size) && maps.Equal(xattrs(a), xattrs(b))
}

// attributes returns the operations that restore all but the content. Extended attributes come last, because
// a write or chown removes security.capability, and chmod changes an access list.
func attributes(p *pair) []replication.Op {
	st := &p.want.Stat
	op := replication.Op{Kind: replication.SetAttr, Valid: replication.ValidUID | replication.ValidGID | replication.ValidAtime | replication.ValidMtime,
		Mode: st.Mode & 0o7777, UID: st.UID, GID: st.GID, Atime: st.Atime, Time: st.Mtime}
	if p.want.Type != unix.S_IFLNK {
		op.Valid |= replication.ValidMode
	}
	if p.want.Type == unix.S_IFREG {
		op.Valid, op.Len = op.Valid|replication.ValidSize, st.Size
	}
	ops, want := []replication.Op{op}, xattrs(&p.want)
	if p.kept() {
		have := xattrs(&p.have)
		for _, name := range slices.Sorted(maps.Keys(have)) {
			if value, ok := want[name]; !ok || value != have[name] {
				ops = append(ops, replication.Op{Kind: replication.DelXattr, Name: name})
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		ops = append(ops, replication.Op{Kind: replication.SetXattr, Name: name, Data: []byte(want[name])})
	}
	return ops
}
