package recorder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

// restore copies a file or a directory out of a snapshot. The copy is made in a directory that only root can enter, and gets
// its name when it is complete. So it overwrites nothing, and no user can redirect it with a symbolic link.
func (p *process) restore(ctx context.Context, q request) (out archive.Restored, err error) {
	s, err := p.archive.Open(ctx, q.When)
	if err != nil {
		return out, err
	}
	defer s.Close()
	out.Point = s.Point
	ref, n, err := delta.Lookup(s, q.Volume, q.Path)
	if err != nil {
		return out, err
	}
	if n == nil {
		return out, Refusal(fmt.Sprintf("%q did not exist at %s", path.Join(q.Path...), delta.FormatTime(s.Point.Time)))
	}
	c := &copier{ctx: ctx, state: s, linked: map[delta.Ref]string{}, buf: make([]byte, 1<<20)}
	if err := c.measure(ref, &out); err != nil || q.To == "" {
		return out, err
	}
	name := p.config().Volumes[q.Volume-1].Name
	if len(q.Path) > 0 {
		name = q.Path[len(q.Path)-1]
	}
	out.Path = filepath.Join(q.To, name)
	if _, err := os.Lstat(out.Path); err == nil {
		return out, Refusal(out.Path + " already exists, and a restore overwrites nothing")
	}
	if free, _, err := archive.Space(q.To); err != nil {
		return out, Refusal(err.Error())
	} else if c.needs > free {
		return out, Refusal(fmt.Sprintf("the restore needs %s in %s, which is %s more than is free", human.Bytes(c.needs), q.To, human.Bytes(human.RoundUp(c.needs-free))))
	}
	if spare, err := s.Spare(); err == nil && c.needs > spare && sharesFileSystem(p.config(), q.To) {
		return out, Refusal(fmt.Sprintf("the restored files would take the archive's file system %s below min_free, which would delete this restore point; "+
			"free that much space, lower min_free, or restore to another file system", human.Bytes(human.RoundUp(c.needs-spare))))
	}
	if err := c.copyTo(ref, q.To, name); err != nil {
		return out, fmt.Errorf("cannot create %s: %w", out.Path, err)
	}
	return out, nil
}

type copier struct {
	ctx    context.Context
	state  delta.State
	needs  int64
	top    int                  // the private directory
	linked map[delta.Ref]string // first path of each file with several names
	buf    []byte
}

// measure counts the files and the disk space that they need. It notes the files with several names in linked.
func (c *copier) measure(r delta.Ref, out *archive.Restored) error {
	n, err := c.inode(r)
	if err != nil {
		return err
	}
	if n.Type() == delta.TypeDir {
		c.needs += delta.BlockSize
		return delta.Each(c.state, r, func(e delta.Entry) error { return c.measure(r.With(e.ID), out) })
	}
	out.Files++
	if _, counted := c.linked[r]; counted {
		return nil
	}
	if names, err := c.state.Names(r); err != nil {
		return err
	} else if len(names) > 1 {
		c.linked[r] = ""
	}
	if n.Type() != delta.TypeRegular {
		return nil
	}
	out.Bytes += n.Size
	extents, err := c.state.Extents(n.Content, delta.Extent{To: delta.Blocks(n.Size)})
	for _, e := range extents {
		c.needs += (e.To - e.From) * delta.BlockSize
	}
	return err
}

func (c *copier) inode(r delta.Ref) (*delta.Inode, error) {
	n, err := c.state.Inode(r)
	if err == nil && n == nil {
		err = fmt.Errorf("file id %x is missing from the archive", uint64(r.ID))
	}
	return n, errors.Join(err, c.ctx.Err())
}

func procPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

const openDir = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC

func (c *copier) copyTo(r delta.Ref, to, name string) error {
	dest, err := openDestination(to)
	if err != nil {
		return err
	}
	defer unix.Close(dest)
	private := ".hanode-restore-" + rand.Text()[:8]
	if err := unix.Mkdirat(dest, private, 0o700); err != nil {
		return err
	}
	defer unix.Unlinkat(dest, private, unix.AT_REMOVEDIR)
	if c.top, err = unix.Openat(dest, private, openDir|unix.O_NOFOLLOW, 0); err != nil {
		return err
	}
	defer unix.Close(c.top)
	var st unix.Stat_t
	if err := unix.Fstat(c.top, &st); err != nil || int(st.Uid) != os.Geteuid() || st.Mode&0o077 != 0 {
		return errors.Join(err, errors.New("the file system does not keep a new directory private to root"))
	}
	defer os.RemoveAll(filepath.Join(procPath(c.top), name))
	unix.Fremovexattr(c.top, delta.DefaultACL) // the copy must not inherit from the destination
	if err := c.copy(r, c.top, name, name); err != nil {
		return err
	}
	if err := errors.Join(unix.Syncfs(c.top), c.ctx.Err()); err != nil {
		return err
	}
	err = unix.Renameat2(c.top, name, dest, name, unix.RENAME_NOREPLACE)
	if err == unix.EINVAL && unix.Fstatat(dest, name, &st, unix.AT_SYMLINK_NOFOLLOW) == unix.ENOENT { // NFS does not have the flag
		err = unix.Renameat(c.top, name, dest, name)
	}
	if err != nil {
		return err
	}
	return unix.Fsync(dest)
}

// copy creates name in dir. rel is its path below top.
func (c *copier) copy(r delta.Ref, dir int, name, rel string) error {
	n, err := c.inode(r)
	if err != nil {
		return err
	}
	if first, several := c.linked[r]; first != "" {
		return unix.Linkat(c.top, first, dir, name, 0)
	} else if several {
		c.linked[r] = rel
	}
	switch n.Type() {
	case delta.TypeDir:
		if err := c.directory(r, dir, name, rel); err != nil {
			return err
		}
	case delta.TypeRegular:
		err = c.file(n, dir, name)
	case delta.TypeSymlink:
		err = unix.Symlinkat(n.Target, dir, name)
	default:
		err = unix.Mknodat(dir, name, n.Type()|0o600, int(n.Rdev))
	}
	if err == nil {
		err = setAttributes(n, dir, name)
	}
	if err != nil {
		return fmt.Errorf("%q: %w", rel, err)
	}
	return nil
}

func (c *copier) directory(r delta.Ref, dir int, name, rel string) error {
	if err := unix.Mkdirat(dir, name, 0o700); err != nil {
		return err
	}
	fd, err := unix.Openat(dir, name, openDir|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return delta.Each(c.state, r, func(e delta.Entry) error { return c.copy(r.With(e.ID), fd, e.Name, path.Join(rel, e.Name)) })
}

func (c *copier) file(n *delta.Inode, dir int, name string) error {
	fd, err := unix.Openat(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	extents, err := c.state.Extents(n.Content, delta.Extent{To: delta.Blocks(n.Size)})
	for _, e := range extents {
		for off, end := e.From*delta.BlockSize, e.To*delta.BlockSize; off < end && err == nil; off += int64(len(c.buf)) {
			var count int
			if count, err = delta.ReadAt(c.state, n, c.buf[:min(end-off, int64(len(c.buf)))], off); err == nil {
				_, err = f.WriteAt(c.buf[:count], off)
			}
			err = errors.Join(err, c.ctx.Err())
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(n.Size), f.Sync()) // syncfs does not reach every file system
}

func setAttributes(n *delta.Inode, dir int, name string) error {
	if err := unix.Fchownat(dir, name, int(n.UID), int(n.GID), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("cannot set the owner: %w", err)
	}
	for _, x := range n.Xattrs {
		if tree.LocalXattr(x.Name) {
			continue
		}
		if err := unix.Lsetxattr(procPath(dir)+"/"+name, x.Name, []byte(x.Value), 0); err != nil {
			return fmt.Errorf("cannot set the extended attribute %q: %w", x.Name, err)
		}
	}
	if n.Type() != delta.TypeSymlink {
		if err := unix.Fchmodat(dir, name, n.Mode&0o7777, 0); err != nil {
			return fmt.Errorf("cannot set the mode: %w", err)
		}
	}
	timespec := func(ns int64) unix.Timespec {
		t, _ := unix.TimeToTimespec(replication.Clock(ns))
		return t
	}
	return unix.UtimesNanoAt(dir, name, []unix.Timespec{timespec(n.Atime), timespec(n.Mtime)}, unix.AT_SYMLINK_NOFOLLOW)
}
