package resync

import (
	"math"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/tree"
)

// undo takes the place of the walk where the tree is that of a fork with a known tail applied.
// S0 is the fork. Every register that the tail has not written has its value of the fork. Entries
// get theirs back from the tail's records. Attributes and bytes, whose old values no record has,
// get the source's present ones. So every register is at or after S0, as the redo needs it.
//
// An inode that neither side has any more stays missing: the redo would remove it. An undo that
// was interrupted may be run again with the same Tail.
func (t *target) undo() error {
	tail := t.opt.Tail
	for e := range tail.entries {
		if err := t.t.Unplace(e.dir, e.name); err != nil {
			return err
		}
	}
	if err := t.t.DropLimbo(func(id FileID) bool { return tail.inodes[id] == nil || !tail.inodes[id].created }); err != nil {
		return err
	}
	var old []FileID
	for id, n := range tail.inodes {
		if !n.created {
			old = append(old, id)
		}
	}
	var items []tree.Item
	if err := t.nodes(old, func(i *tree.Item) error {
		items = append(items, *i)
		return t.remake(i)
	}, nil); err != nil {
		return err
	}
	if err := t.restoreNames(old); err != nil {
		return err
	}
	t.inodesAll.Store(int64(len(items)))
	for i := range items {
		if err := t.restoreInode(&items[i]); err != nil {
			return err
		}
	}
	t.walked.Store(true)
	return t.content.wait(t.ctx)
}

// remake makes an inode of the source again, if the tail has removed it.
func (t *target) remake(i *tree.Item) error {
	if _, err := t.t.Stat(i.ID); !gone(err) {
		return err
	}
	t.opt.Tail.inodes[i.ID].add(0, math.MaxInt64)
	op := i.Creation(0)
	op.Volume = t.opt.Volume
	t.created++
	return t.t.MakeParked(&op)
}

// restoreNames gives the inodes of the fork their names back. One that had none was open then.
func (t *target) restoreNames(old []FileID) error {
	var named idSet
	for e, id := range t.opt.Tail.entries {
		if id == 0 {
			continue
		}
		named.add(id)
		_, err := t.t.Stat(id)
		if err == nil {
			err = t.t.SetParked(id)
		}
		if err == nil {
			_, err = t.t.Stat(e.dir)
		}
		if gone(err) {
			continue
		}
		if err == nil {
			err = t.t.Place(id, e.dir, e.name)
		}
		if err != nil {
			return err
		}
		t.placed++
	}
	for _, id := range old {
		if named.has(id) {
			continue
		}
		if err := t.t.SetOpen(id); err != nil {
			return err
		}
	}
	return nil
}

// restoreInode brings the attributes of an inode, and the bytes that the tail has changed, to the
// source's state.
func (t *target) restoreInode(i *tree.Item) error {
	t.inodes.Add(1)
	here, err := t.t.Inode(i.ID)
	if err != nil {
		return err
	}
	if err := t.attributes(i, &here); err != nil {
		return err
	}
	if err := t.times(i); err != nil {
		return err
	}
	if n := t.opt.Tail.inodes[i.ID]; i.Type == unix.S_IFREG && len(n.spans) > 0 {
		n.merge()
		return t.compareLater(i, &here)
	}
	return t.change(i.ID, i.Stat.Ctime)
}

// spansOf are the parts of a file that are compared.
func (t *target) spansOf(f *waiting) (spans []span) {
	switch {
	case t.opt.Tail != nil:
		return t.opt.Tail.inodes[f.id].spans
	case !f.partly:
		return []span{{0, math.MaxInt64}}
	}
	for _, r := range t.opt.Only.In(t.opt.Volume, f.id) {
		spans = append(spans, span{r.From, r.To})
	}
	return spans
}
