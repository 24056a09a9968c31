package tree

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// This file finds the changes that other programs have made while a backing directory was not write-protected (D26).
// No tree may be open on a directory that is given by its path.

// Inspection is the result of Inspect.
type Inspection struct {
	Unstamped bool   // there is no stamp to compare with
	Reason    string // why a Watcher has removed the stamp
	Changed   int    // files and directories
	Example   string // one of them, relative to the backing directory
	InDir     bool   // that one is a directory, which also changes when one of its files is deleted

	newest int64
}

// Changes describes what was found, or returns "" if the directory is as hanode has left it.
func (in *Inspection) Changes() string {
	switch {
	case in.Unstamped:
		return "the directory was replaced with a copy"
	case in.Changed == 1 && in.InDir:
		return fmt.Sprintf("the entries or attributes of the directory %q", in.Example)
	case in.Changed == 1:
		return fmt.Sprintf("%q", in.Example)
	case in.Changed > 1:
		return fmt.Sprintf("%q and %d more", in.Example, in.Changed-1)
	}
	return ""
}

// Inspect compares the ctime of every file with the stamp. It reads no content.
func Inspect(ctx context.Context, dir string) (in Inspection, _ error) {
	stamp, err := loadStamp(dir)
	if err != nil {
		return in, err
	}
	top, err := os.Open(dir)
	if err != nil {
		return in, err
	}
	defer top.Close()
	var limit int64
	if in.Unstamped = stamp == nil; stamp != nil {
		var up unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &up); err != nil {
			return in, err
		}
		limit = stamp.Limit(kernelTime()-up.Nano(), commitOrderOn(int(top.Fd())) != unordered)
	} else {
		b := make([]byte, maxReason)
		n, _ := unix.Getxattr(dir, reasonXattr, b)
		in.Reason = string(b[:max(n, 0)])
	}
	err = eachIn(dir, treeName, func(fd int, name, path string, stx *unix.Statx_t) error {
		ctime, _ := replication.TimeOf(stx.Ctime.Sec, stx.Ctime.Nsec)
		if in.newest = max(in.newest, ctime); stamp == nil || ctime <= limit {
			return ctx.Err()
		}
		id, err := idAt(fd, name)
		if !stamp.Excuses(id) {
			in.Changed, in.Example, in.InDir = in.Changed+1, path, stx.Mode&unix.S_IFMT == unix.S_IFDIR
		}
		return errors.Join(err, ctx.Err())
	})
	if errors.Is(err, unix.ENOENT) {
		in.Changed, in.Example, err = in.Changed+1, treeName, nil
	}
	return in, err
}

// eachIn calls fn for a subdirectory of a backing directory, and for everything below it.
func eachIn(dir, sub string, fn func(fd int, name, path string, stx *unix.Statx_t) error) error {
	fd, err := unix.Open(filepath.Join(dir, sub), openDir|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var stx unix.Statx_t
	if err := statx(fd, "", &stx); err != nil {
		return err
	}
	if err := fn(fd, ".", sub, &stx); err != nil {
		return err
	}
	return eachBelow(fd, sub, fn)
}

// Accept durably replaces the stamp with one that covers the inspected files. The caller must have recorded any change.
func (in *Inspection) Accept(dir string, protected bool) error {
	if err := storeStamp(dir, replication.Stamp{At: max(in.newest, kernelTime()), Running: true, Protected: protected}); err != nil {
		return err
	}
	_ = unix.Removexattr(dir, reasonXattr) // there is usually none
	return syncAll(dir)
}

// Reject durably removes the stamp, so that the directory still counts as changed after a tree has been opened on it.
func Reject(dir string) error {
	if err := removeStamp(dir); err != nil {
		return err
	}
	return syncAll(dir)
}

// reasonXattr holds Inspection.Reason, in at most maxReason bytes.
const (
	reasonXattr = ownPrefix + "rejected"
	maxReason   = 1024
)

// reject is Reject for an open tree, but does not sync. It works on a full disk, where only the reason is lost.
func (t *Tree) reject(reason string) error {
	t.stamper.abandon()
	err := removeStamp(t.dir)
	_ = unix.Setxattr(t.dir, reasonXattr, []byte(reason[:min(len(reason), maxReason)]), 0)
	return err
}

// StayedProtected reports whether the files were inspected under the current write protection. For a directory that is not
// protected, it must be called before Protect, so that the new protection does not vouch for the time without one.
func StayedProtected(dir string, protected bool) (bool, error) {
	stamp, err := loadStamp(dir)
	if stamp == nil || !stamp.Protected {
		return false, err
	}
	if stamp.Protected = protected; protected {
		return true, nil
	}
	return false, storeStamp(dir, *stamp)
}

// unprotecting keeps a second caller from unmounting the disk beneath the protection.
var unprotecting sync.Mutex

// Unprotect removes the write protection of dir, if it has one.
func Unprotect(dir string) error {
	if !Protected(dir) {
		return nil
	}
	if f, err := Writable(dir); err == nil { // a failed file system keeps the stamp of a crash
		defer f.Close()
		if stamp, _ := loadStamp(f.Name()); stamp != nil && stamp.Protected && stamp.Running {
			_ = storeStamp(f.Name(), stamp.Renewed(kernelTime(), false)) // the last write of a killed server may have hung
		}
		time.Sleep(coarse) // so that the next change gets a ctime after the stamp
	}
	unprotecting.Lock()
	defer unprotecting.Unlock()
	if !Protected(dir) {
		return nil
	}
	if err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
		return fmt.Errorf("cannot remove the write protection of %s: %w", dir, err)
	}
	return nil
}

// Reclaim makes a changed directory fit to be opened, so that it can be resynced or promoted by force. Files with a missing or
// duplicate ID get a new one, starting at what firstID returns for the highest ID in use. No content changes.
func Reclaim(dir string, firstID func(FileID) FileID) error {
	root := filepath.Join(dir, treeName)
	if err := errors.Join(os.Chown(dir, 0, 0), os.Chmod(dir, 0o700), DropKept(dir), os.MkdirAll(filepath.Join(dir, limboName), 0o700),
		os.MkdirAll(root, 0o755), unix.Lsetxattr(root, idXattr, idBytes(rootID), 0)); err != nil {
		return err
	}
	owners, next := map[FileID]uint64{}, rootID
	for _, sub := range []string{limboName, treeName} {
		if err := eachIn(dir, sub, func(fd int, name, path string, stx *unix.Statx_t) error {
			id, err := idAt(fd, name)
			if id != noID && owners[id] == 0 && !within(path, limboName+"/"+snapshotName) {
				owners[id], next = stx.Ino, max(next, id)
			}
			return err
		}); err != nil {
			return err
		}
	}
	next = firstID(next)
	return eachIn(dir, treeName, func(fd int, name, _ string, stx *unix.Statx_t) error {
		if id, err := idAt(fd, name); err != nil || owners[id] == stx.Ino {
			return err
		}
		next++
		owners[next] = stx.Ino
		return setxattrAt(fd, name, idXattr, idBytes(next))
	})
}
