package resync

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// A follower whose disk may be too small for what the source has works in this order: what the source has no more goes; the names and attributes are compared; then it is
// known how much room the content needs, and nothing is written if there is not that much. Files that give room back come first. With room to spare nothing of that is
// needed, and content is compared beside the walk.

// NoRoom is the error for a source's tree that does not fit on this copy's disk.
type NoRoom struct {
	Need, Free int64  // what is needed beside what this copy has already, and what there is
	Of         string // "bytes" or "inodes"
}

func (e *NoRoom) Error() string {
	return fmt.Sprintf("the resync needs %d more %s on this node, but only %d are free", e.Need, e.Of, e.Free)
}

// Unwrap says that it is the error of a full disk.
func (e *NoRoom) Unwrap() error { return unix.ENOSPC }

// leave is what a resync leaves free, for journal and names: a 64th of the disk, at most 64 MiB.
func leave(fs *unix.Statfs_t) int64 { return min(int64(fs.Blocks)*fs.Bsize/64, 64<<20) }

// takes is the room on the disk that the content of a file needs: what is allocated and was never written becomes a hole.
func takes(i *tree.Item) int64 {
	if i.Type != unix.S_IFREG {
		return 0
	}
	return min(i.Stat.Blocks*512, (i.Stat.Size+blockSize-1)/blockSize*blockSize)
}

// makeRoom looks whether the source's tree may be too large, and then lets go of what the source has no more.
func (t *target) makeRoom() error {
	var source message
	select {
	case source = <-t.welcome:
	case <-t.ctx.Done():
		return context.Cause(t.ctx)
	}
	fs, err := t.t.Statfs()
	if err != nil {
		return err
	}
	free := int64(fs.Bfree)*fs.Bsize - leave(&fs)
	enough := source.flags&fRoom != 0 && source.off <= free || source.flags&fRoom == 0 && fs.Bfree > fs.Blocks/2
	if enough && (fs.Files == 0 || source.len <= int64(fs.Ffree)) {
		return nil
	}
	t.source = source.off
	t.content.hold()
	if err := t.shed(); err != nil {
		return err
	}
	if fs, err = t.t.Statfs(); err != nil {
		return err
	}
	if more := source.len - int64(t.t.Count()); fs.Files > 0 && more > int64(fs.Ffree) {
		return &NoRoom{more, int64(fs.Ffree), "inodes"}
	}
	return nil
}

// full says of a walk that has found no room for a name how much the source has, as far as is known.
func (t *target) full(err error) error {
	var known *NoRoom
	if t.source == 0 || errors.As(err, &known) || !errors.Is(err, unix.ENOSPC) {
		return err
	}
	fs, e := t.t.Statfs()
	if need, free := t.source-int64(fs.Blocks-fs.Bfree)*fs.Bsize, int64(fs.Bfree)*fs.Bsize; e == nil && need > free {
		return fmt.Errorf("%w (%w)", &NoRoom{need, free, "bytes"}, err)
	}
	return err
}

// shed removes every inode that the source has no more, and what lies beyond the end of a file there. File ids are never given twice, so what is gone does not come back;
// the redo would remove it, if it had room for what comes before.
func (t *target) shed() error {
	var ids []FileID
	t.t.IDs(func(id FileID) bool {
		if id != replication.RootID {
			ids = append(ids, id)
		}
		return true
	})
	var void idSet
	if err := t.nodes(ids, t.shorten, func(id FileID) { void.add(id) }); err != nil || void.n == 0 {
		return err
	}
	var empty []FileID // directories that are void, each behind the one that it was found in
	for dirs := []FileID{replication.RootID}; len(dirs) > 0; {
		dir := dirs[len(dirs)-1]
		dirs = dirs[:len(dirs)-1]
		es, err := t.entries(dir)
		if gone(err) {
			continue
		} else if err != nil {
			return err
		}
		for _, e := range es {
			if e.Type == unix.S_IFDIR {
				dirs = append(dirs, e.ID)
			}
			switch {
			case void.has(e.ID) && e.Type == unix.S_IFDIR:
				empty = append(empty, e.ID)
			case void.has(e.ID):
				err = t.remove(dir, &e)
			case void.has(dir): // it has another place on the source
				err = t.t.Unplace(dir, e.Name)
			}
			if err != nil {
				return err
			}
		}
	}
	for _, id := range slices.Backward(empty) {
		if err := t.t.Discard(id); err != nil && !gone(err) {
			return err
		}
	}
	return t.t.DropLimbo(func(id FileID) bool { return !void.has(id) })
}

// shorten cuts a file off where the source's ends. Its time becomes another one than the source's, so that its content is compared.
func (t *target) shorten(i *tree.Item) error {
	if i.Type != unix.S_IFREG {
		return nil
	}
	here, err := t.t.Stat(i.ID)
	if gone(err) || err == nil && (here.Size <= i.Stat.Size || here.Mode&unix.S_IFMT != unix.S_IFREG) {
		return nil
	} else if err != nil {
		return err
	}
	return t.apply(replication.Op{Kind: replication.SetAttr, ID: i.ID, Valid: replication.ValidSize, Len: i.Stat.Size, Time: i.Stat.Mtime - 1})
}

// remove takes a name of an inode away, and with the last one the inode, without a detour by limbo: that would need room for a name.
func (t *target) remove(dir FileID, e *tree.Entry) error {
	t.taken++
	s, err := t.t.Stat(e.ID)
	if err == nil && s.Nlink == 1 {
		err = t.t.Discard(e.ID)
	}
	if err != nil && !gone(err) {
		return err
	}
	return t.t.Unplace(dir, e.Name)
}

// hold keeps the workers from files until begin.
func (c *contents) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held, c.need = true, 0
}

// begin lets the workers begin if they were held, and there is room for what they will write.
func (c *contents) begin() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.held {
		return nil
	}
	fs, err := c.t.t.Statfs()
	if err != nil {
		return err
	}
	if free := int64(fs.Bfree)*fs.Bsize - leave(&fs); c.need > max(free, 0) {
		return &NoRoom{c.need, max(free, 0), "bytes"}
	}
	c.held, c.queue, c.first = false, append(c.queue, c.first...), nil // the last are taken first
	c.more.Broadcast()
	return nil
}
