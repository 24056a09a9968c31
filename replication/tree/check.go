package tree

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication"
)

// check refuses a backing directory that cannot be one. Each refusal says what to do.
func check(dir, writable, mount string) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root can use the backing directory %s, because file ids are stored in trusted extended attributes; run hanode as root", dir)
	}
	st, err := os.Lstat(dir)
	if err != nil {
		return fmt.Errorf("cannot use the backing directory %s: %w; specify an existing directory with `backing =`, or create the volume with `hanode volume adopt`", dir, err)
	}
	if !st.IsDir() {
		return fmt.Errorf("the backing path %s is not a directory (file type %v): specify a directory with `backing =`", dir, st.Mode().Type())
	}
	var sys unix.Stat_t
	if err := unix.Stat(dir, &sys); err != nil {
		return fmt.Errorf("stat %s: %w", dir, err)
	}
	if sys.Uid != 0 || sys.Mode&0o077 != 0 {
		return fmt.Errorf("the backing directory %s has mode %04o and owner %d, so users other than root could bypass replication. Run: chown root %s && chmod 700 %s",
			dir, sys.Mode&0o7777, sys.Uid, dir, dir)
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(writable, &fs); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if fs.Flags&unix.ST_RDONLY != 0 {
		return fmt.Errorf("the file system of the backing directory %s is read-only: check dmesg for the cause, then remount it with mount -o remount,rw", dir)
	}
	for name, what := range map[string]string{adoptingName: "an adoption", releasingName: "a release"} {
		if b, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			return fmt.Errorf("%s of %s (%s) was interrupted: run the command again to finish it", what, dir, b)
		}
	}
	if err := notInside(dir); err != nil {
		return err
	}
	return notRound(dir, mount)
}

// notInside refuses a backing directory inside the tree of another volume, or inside a mounted one.
func notInside(dir string) error {
	for up := filepath.Dir(dir); ; up = filepath.Dir(up) {
		var b [8]byte
		if _, err := unix.Lgetxattr(up, idXattr, b[:]); err == nil {
			return fmt.Errorf("the backing directory %s is inside another volume (%s has a file id): choose a directory outside all volumes with `backing =`", dir, up)
		}
		if up == filepath.Dir(up) {
			return nil
		}
	}
}

// notRound refuses a mount point and a backing directory one of which contains the other.
func notRound(dir, mount string) error {
	if mount == "" {
		return nil
	}
	mount, err := filepath.Abs(mount)
	if err != nil {
		return err
	}
	in := func(a, b string) bool { return a == b || strings.HasPrefix(a, strings.TrimSuffix(b, "/")+"/") }
	if in(mount, dir) {
		return fmt.Errorf("the mount point %s is inside the backing directory %s: choose a mount point outside it", mount, dir)
	}
	if in(dir, mount) {
		return fmt.Errorf("the backing directory %s is inside the mount point %s and would be hidden by the mount: choose another directory with `backing =`", dir, mount)
	}
	return nil
}

// checkSpace refuses a disk that is nearly full, for a new volume.
func checkSpace(dir string) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if free := int64(fs.Bavail) * fs.Bsize; free < fewBytes {
		return fmt.Errorf("the file system of %s has %s free, but a volume needs %s for its journal and metadata: free up space, or choose another directory with `backing =`",
			dir, human.Bytes(free), human.Bytes(fewBytes))
	}
	if fs.Files > 0 && fs.Ffree < fewInodes {
		return fmt.Errorf("the file system of %s has only %d free inodes: delete some files, or choose another directory with `backing =`", dir, fs.Ffree)
	}
	return nil
}

const (
	fewBytes  = 64 << 20
	fewInodes = 64
)

func xattrRefusal(dir string, err error) error {
	return fmt.Errorf("the file system of %s cannot store the extended attribute %s (%w), which hanode needs to identify files: use ext4, xfs, btrfs, or tmpfs on Linux 6.6 or later", dir, idXattr, err)
}

func handleRefusal(dir string, err error) error {
	return fmt.Errorf("the file system of %s does not provide usable file handles (%w): use ext4, xfs, btrfs or tmpfs, not a network, FUSE or overlay file system", dir, err)
}

// probe tries on a file in limbo what the volume needs of the file system, and finds out what it offers.
func (t *Tree) probe() error {
	const name = ".probe"
	_ = unix.Unlinkat(t.limbofd, name, 0)
	fd, err := unix.Openat(t.limbofd, name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
	switch {
	case errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT):
		// A full volume can be read, and files can be removed from it.
		t.warnings = append(t.warnings, fmt.Sprintf("the file system of %s is full (%v): files can only be read or deleted until space is freed", t.dir, err))
		return nil
	case err != nil:
		return fmt.Errorf("cannot create a file in %s: %w", filepath.Join(t.dir, limboName), err)
	}
	defer unix.Close(fd)
	defer func() { _ = unix.Unlinkat(t.limbofd, name, 0) }()
	if err := setxattrAt(t.limbofd, name, idXattr, idBytes(noID)); err != nil && !errors.Is(err, unix.ENOSPC) {
		return xattrRefusal(t.dir, err)
	}
	h, _, err := handleAt(fd, "")
	if err != nil {
		return handleRefusal(t.dir, err)
	}
	again, err := h.open(t.rootfd, unix.O_PATH)
	if err != nil {
		return handleRefusal(t.dir, err)
	}
	defer unix.Close(again)
	if err := setTimes(again, omit, 1); err != nil {
		return fmt.Errorf("cannot set a timestamp through a file descriptor in %s: %w; Linux 5.8 or later is required", t.dir, err)
	}
	if _, err := unix.Getxattr(procPath(again), idXattr, make([]byte, 8)); err != nil && !errors.Is(err, unix.ENODATA) {
		return fmt.Errorf("cannot read an extended attribute through /proc/self/fd: %w; /proc must be mounted", err)
	}
	t.room.probe(fd)
	var fs unix.Statfs_t
	if err := unix.Fstatfs(t.rootfd, &fs); err == nil && int64(fs.Bavail)*fs.Bsize < t.opt.Low {
		t.warnings = append(t.warnings, fmt.Sprintf("the file system of %s has only %s free: writes will fail with ENOSPC when it is full", t.dir, human.Bytes(int64(fs.Bavail)*fs.Bsize)))
	}
	return nil
}

// Ability is something that a file system may lack. A standby that lacks what the active has cannot follow it in that.
type Ability uint32

const (
	UserXattrs Ability = 1 << iota
	AccessLists
	SecurityXattrs
	PunchHole
	ZeroRange
	Allocate
)

// Abilities are what the file system of the tree offers.
func (t *Tree) Abilities() Ability { return t.room.able }

// probe finds out on an open file.
func (r *room) probe(fd int) {
	for a, name := range map[Ability]string{UserXattrs: "user.hanode", SecurityXattrs: "security.hanode"} {
		if unix.Fsetxattr(fd, name, []byte("x"), 0) == nil {
			r.able |= a
		}
	}
	if _, err := unix.Fgetxattr(fd, aclAccess, nil); err == unix.ENODATA {
		r.able |= AccessLists
	}
	for a, mode := range map[Ability]uint32{PunchHole: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, ZeroRange: unix.FALLOC_FL_ZERO_RANGE, Allocate: 0} {
		if fallocate(fd, mode, 0, 4096) == nil {
			r.able |= a
		}
	}
	if last, _ := replication.TimeOf(replication.LastSecond, 0); setTimes(fd, omit, last) == nil { // it takes its own last one instead
		if st, err := fstat(fd); err == nil {
			r.latest = nanos(st.Mtim)
		}
	}
	// The largest size of a file, by halving.
	low, high := int64(1<<30), int64(1<<63-1)
	for low < high {
		mid := low + (high-low+1)/2
		if unix.Ftruncate(fd, mid) == nil {
			low = mid
		} else {
			high = mid - 1
		}
	}
	r.largest = low
	_ = unix.Ftruncate(fd, 0)
}
