package tree

import "golang.org/x/sys/unix"

// absentName is a name that did not exist after a number of changes to the tree had ended.
type absentName struct {
	dir     FileID
	name    string
	changes uint64
}

// statEntry is fstatat in the directory dir, which is open as fd. Each new name is looked up twice, by the kernel and by the volume
// that creates it. The second lookup needs no system call if nothing in the tree has changed since the first.
func (t *Tree) statEntry(dir FileID, fd int, name string) (unix.Stat_t, error) {
	idle := t.stamper.changes.Load() == 0 // read first, so that a change that is just ending appears in one of the counters
	ended := t.stamper.ended.Load()
	if last := t.absent.Swap(nil); idle && last != nil && *last == (absentName{dir, name, ended}) {
		return unix.Stat_t{}, unix.ENOENT
	}
	st, err := fstatat(fd, name)
	if err == unix.ENOENT {
		t.absent.Store(&absentName{dir, name, ended})
	}
	return st, err
}
