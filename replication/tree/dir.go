package tree

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"path"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

const rootID = replication.RootID

// Entry is a name in a directory.
type Entry struct {
	Name   string
	ID     FileID
	Type   uint32 // S_IFMT
	Cookie uint64 // where ReadDir goes on after it
}

// ReadDir lists a directory from a cookie on (0: from the beginning), at most most entries, without "." and "..". Nothing follows when it returns none. A
// cookie stays good while names come and go: what is there all the time is listed once. Cookies are those of the backing file system, which makes
// them differ from node to node.
func (t *Tree) ReadDir(parent FileID, cookie uint64, most int) (out []Entry, err error) {
	err = t.list(parent, cookie, bufferFor(most), func(fd int, name string, typ uint32, off uint64) error {
		id, err := idAt(fd, name)
		if err != nil {
			return err
		}
		if id != 0 && id != noID {
			out = append(out, Entry{Name: name, ID: id, Type: typ, Cookie: off})
		}
		return enough(len(out) == most)
	})
	return out, err
}

// enough is the error with which whoever lists a directory ends it.
func enough(yes bool) error {
	if yes {
		return io.EOF
	}
	return nil
}

// bufferFor has room for as many entries of usual length, within reason.
func bufferFor(entries int) []byte { return make([]byte, min(max(entries*48, 1<<10), 1<<16)) }

// list calls fn for the entries of a directory from a cookie on, which nobody changes meanwhile. fd is the directory.
func (t *Tree) list(parent FileID, cookie uint64, buf []byte, fn func(fd int, name string, typ uint32, off uint64) error) error {
	n, err := t.acquireDir(parent)
	if err != nil {
		return err
	}
	defer t.release(n)
	pfd, err := t.fd(n, pathFd)
	if err != nil {
		return err
	}
	fd, err := t.openDir(pfd) // a descriptor of its own, for its position
	if err != nil {
		return fail("open the directory", parent, err)
	}
	defer t.closeFd(fd)
	if cookie != 0 {
		if _, err := unix.Seek(fd, int64(cookie), unix.SEEK_SET); err != nil {
			return fail("seek in the directory", parent, err)
		}
	}
	unlock := t.rlockDir(parent)
	defer unlock()
	if err := eachName(fd, buf, func(name string, typ uint32, off uint64) error { return fn(fd, name, typ, off) }); err != nil {
		return fail("list the directory", parent, err)
	}
	return nil
}

// openDir opens a directory for reading it, from a descriptor of any kind.
func (t *Tree) openDir(dirfd int) (int, error) {
	return t.openCounted(func() (int, error) {
		return unix.Openat(dirfd, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC|unix.O_NOATIME, 0)
	})
}

// eachName calls fn for each entry from the position of a directory's descriptor on, but "." and "..". An error of fn ends it; io.EOF is none.
func eachName(fd int, buf []byte, fn func(name string, typ uint32, off uint64) error) error {
	for {
		k, err := unix.Getdents(fd, buf)
		if err != nil || k == 0 {
			return err
		}
		for b := buf[:k]; len(b) > 0; { // struct linux_dirent64 of getdents64(2)
			end := binary.NativeEndian.Uint16(b[16:])
			name, _, _ := bytes.Cut(b[19:end], []byte{0})
			off, typ := binary.NativeEndian.Uint64(b[8:]), uint32(b[18])<<12
			b = b[end:]
			s := string(name)
			if s == "." || s == ".." {
				continue
			}
			if typ == unix.DT_UNKNOWN { // ext4 without the feature filetype, or XFS with ftype=0
				st, err := fstatat(fd, s)
				if err == unix.ENOENT {
					continue
				}
				if err != nil {
					return err
				}
				typ = st.Mode & unix.S_IFMT
			}
			err := fn(s, typ, off)
			if err == io.EOF {
				return nil
			}
			if err != nil {
				return err
			}
		}
	}
}

// Dir is a part of a directory that Walk shows.
type Dir struct {
	Path    string // from the root of the volume, "" for the root: for people, it may be out of date
	Entries []Entry
}

// walkPart bounds the entries that a walk holds of one directory.
const walkPart = 4096

// Walk shows every directory, parents first, in parts of a few thousand entries. Each part is at a state of its own when operations are applied meanwhile; a
// directory that moves while it runs may be missed or shown twice. It keeps the ids and names of the directories on the way, no more.
func (t *Tree) Walk(ctx context.Context, fn func(Dir) error) error {
	type todo struct {
		id   FileID
		path string
	}
	for stack := []todo{{rootID, ""}}; len(stack) > 0; {
		at := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for cookie, last := uint64(0), false; !last; {
			if err := ctx.Err(); err != nil {
				return err
			}
			es, err := t.ReadDir(at.id, cookie, walkPart)
			if err != nil && errno(err) == unix.ESTALE && at.id != rootID {
				break // gone meanwhile
			}
			if err != nil {
				return err
			}
			last = len(es) < walkPart
			for _, e := range es {
				cookie = e.Cookie
				if e.Type == unix.S_IFDIR {
					stack = append(stack, todo{e.ID, path.Join(at.path, e.Name)})
				}
			}
			if err := fn(Dir{at.path, es}); err != nil {
				return err
			}
		}
	}
	return nil
}
