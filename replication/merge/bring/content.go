package bring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/merge"
	"github.com/hanode/hanode/replication/resync"
)

// makeFile makes their version of a file in the directory of the merge.
func (r *run) makeFile(s merge.Step) (merge.ID, error) {
	desk, name := r.desk.fd, waitingName(s.File)
	birth, err := r.Set.birth(s.Theirs)
	if err != nil {
		return 0, err
	}
	if err := unix.Unlinkat(desk, name, 0); err == unix.EISDIR { // of an interrupted attempt
		_ = unix.Unlinkat(desk, name, unix.AT_REMOVEDIR) // what stays gives EEXIST below
	}
	switch kind := birth.Mode & unix.S_IFMT; kind {
	case unix.S_IFDIR:
		err = unix.Mkdirat(desk, name, 0o700)
	case unix.S_IFLNK:
		err = unix.Symlinkat(string(birth.Data), desk, name)
	default:
		err = unix.Mknodat(desk, name, kind|0o600, int(birth.Rdev))
	}
	if err != nil {
		return 0, err
	}
	t, err := openTarget(desk, name)
	if err != nil {
		return 0, err
	}
	t.At = merge.Slot{Dir: r.desk.id, Name: name}
	r.Files[t.id] = t.OurFile
	return t.id, errors.Join(r.replay(t, s.Theirs, !r.Set.Theirs.Files[s.Theirs].Born), t.file.Close())
}

// edit changes one of our files in its place, so that its other names and its readers follow.
func (r *run) edit(s merge.Step) (err error) {
	var t *target
	if s.Seen.IsDir() {
		err = r.inDir(s.File, func(dir int) (err error) {
			t, err = openTarget(dir, ".")
			return err
		})
	} else {
		t, err = openTarget(r.desk.fd, waitingName(s.File))
	}
	if err != nil {
		return overtakenIfGone(err)
	}
	if err = errOvertaken; t.id == s.File && t.Stamp == s.Seen {
		err = r.replay(t, s.Theirs, s.Act == merge.Rewrite)
	}
	return cmp.Or(t.file.Close(), err)
}

// replay repeats their operations on a file. With kept it first gets what the set has kept of it.
// That may lack the last operations, and operations may be applied again over any later state.
func (r *run) replay(t *target, id merge.ID, kept bool) error {
	if kept {
		if err := r.restore(t, id); err != nil {
			return err
		}
	}
	for _, at := range r.Set.Theirs.Files[id].Records {
		op, _, err := r.Set.recordAt(at)
		if err != nil {
			return err
		}
		if err := t.apply(&op); err != nil {
			return fmt.Errorf("%s: %w", op.Kind, err)
		}
	}
	if t.IsDir() {
		return nil
	}
	mtime, err := unix.TimeToTimespec(replication.Clock(t.Mtime))
	if err != nil {
		return err
	}
	return unix.UtimesNano(t.path(), []unix.Timespec{{Nsec: unix.UTIME_OMIT}, mtime})
}

func (r *run) restore(t *target, id merge.ID) error {
	path, err := r.Set.contentPath(id)
	if err != nil {
		return err
	}
	if path != "" {
		src, err := os.Open(path)
		if err != nil {
			return err
		}
		defer src.Close()
		if err := resync.CopyContent(context.Background(), t.file, src, r.Set.listed[id].Size); err != nil {
			return err
		}
	}
	birth, err := r.Set.birth(id)
	if err != nil {
		return err
	}
	return t.apply(&birth)
}

// target is an open file of any type. Its Mtime is the one that it is to get.
type target struct {
	*merge.OurFile
	id   merge.ID
	file *os.File
}

func openTarget(dir int, name string) (t *target, err error) {
	t = &target{}
	if t.file, err = openAt(dir, name, unix.O_PATH); err != nil {
		return nil, err
	}
	if t.id, t.OurFile, err = statAt(int(t.file.Fd()), ""); err == nil && t.Mode&unix.S_IFMT != unix.S_IFREG {
		return t, nil
	}
	defer t.file.Close()
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open(t.path(), unix.O_WRONLY|unix.O_CLOEXEC, 0)
	t.file = os.NewFile(uintptr(fd), name)
	return t, err
}

// path leads to the file itself, also if that is a symbolic link.
func (t *target) path() string { return fmt.Sprint("/proc/self/fd/", t.file.Fd()) }

func (t *target) apply(op *replication.Op) (err error) {
	switch op.Kind {
	case replication.Create:
		op.Valid = replication.ValidUID | replication.ValidGID | replication.ValidMode | replication.ValidMtime
		if op.Mode&unix.S_IFMT != unix.S_IFLNK {
			err = replication.EachXattr(op.Data, func(name string, value []byte) error { return unix.Setxattr(t.path(), name, value, 0) })
		}
		return cmp.Or(err, t.setAttributes(op))
	case replication.SetAttr:
		return t.setAttributes(op)
	case replication.Write:
		t.Mtime = op.Time
		_, err = t.file.WriteAt(op.Data, op.Off)
	case replication.Fallocate:
		t.Mtime = op.Time
		err = unix.Fallocate(int(t.file.Fd()), op.Flags&0xffff, op.Off, op.Len)
	case replication.SetXattr:
		err = unix.Setxattr(t.path(), op.Name, op.Data, 0)
	case replication.DelXattr:
		if err = unix.Removexattr(t.path(), op.Name); err == unix.ENODATA {
			err = nil
		}
	}
	return err
}

func (t *target) setAttributes(op *replication.Op) (err error) {
	has := func(bits uint32) bool { return err == nil && op.Valid&bits != 0 }
	if has(replication.ValidSize) {
		err = t.file.Truncate(op.Len)
	}
	if has(replication.ValidUID) {
		err = unix.Chown(t.path(), int(op.UID), -1)
	}
	if has(replication.ValidGID) {
		err = unix.Chown(t.path(), -1, int(op.GID))
	}
	if has(replication.ValidMode) && t.Mode&unix.S_IFMT != unix.S_IFLNK {
		err = unix.Chmod(t.path(), op.Mode&0o7777)
	}
	if has(replication.ValidSize | replication.ValidMtime) {
		t.Mtime = op.Time
	}
	return err
}
