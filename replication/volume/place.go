package volume

import (
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// place is where the volume is mounted. Whoever unmounts it there (umount, umount -a, a clean-up script) takes the names away, but not the file system: a copy of
// the mount that no path leads to keeps it in being, so that it can be put back as it was. Descriptors that were open go on all the while.
type place struct {
	mu    sync.Mutex
	first *mountInfo // as it was mounted; its device is nobody else's as long as the file system is there. nil: it was not found
	copy  int        // descriptor of the copy; -1: none, on kernels before 5.2 or when the volume goes
	moved bool       // it was put back: descriptors from before are of another mount
	above bool       // it was mounted over whatever was there, in order to be aborted
	going bool       // we take it away ourselves
}

// settle remembers the mount and makes the copy.
func (v *FS) settle() {
	p := &v.place
	p.mu.Lock()
	defer p.mu.Unlock()
	p.copy = -1
	m, err := mountOf(v.cfg.Mount)
	if err == nil && m != nil {
		p.first = m
		err = p.keep(v.cfg.Mount)
	}
	if err != nil {
		v.logger.Debug("the volume cannot be remounted automatically if it is unmounted", "err", err)
	}
}

// keep makes a copy of what is mounted. mu is held.
func (p *place) keep(path string) (err error) {
	p.copy, err = unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		p.copy = -1
		return fmt.Errorf("cannot clone the mount at %s: %w", path, err)
	}
	return nil
}

// leave gives the copy up before the volume is unmounted by us: with it the file system would stay. A volume that its path does not lead to is mounted there first,
// above whatever is there: only a mount that can be named can be aborted.
func (p *place) leave(path string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.going = true
	if p.copy >= 0 {
		if now, err := topOf(path); err == nil && (now == nil || now.dev != p.first.dev) {
			p.above = unix.MoveMount(p.copy, "", unix.AT_FDCWD, path, unix.MOVE_MOUNT_F_EMPTY_PATH) == nil
			p.moved = p.moved || p.above
		}
		unix.Close(p.copy)
		p.copy = -1
	}
}

// ErrNotMounted is the error of PutBack where the volume cannot be reached under its path.
var ErrNotMounted = errors.New("the volume is not mounted")

// PutBack makes sure that the volume is what its path leads to, and says whether it had to be mounted again.
func (v *FS) PutBack() (again bool, err error) {
	p := &v.place
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.going || p.first == nil {
		return false, nil
	}
	now, err := topOf(v.cfg.Mount)
	switch {
	case err != nil:
		return false, fmt.Errorf("%w on %s: %w", ErrNotMounted, v.cfg.Mount, err)
	case now != nil && now.dev == p.first.dev:
		return false, nil
	case now != nil:
		return false, fmt.Errorf("%w on %s: %s is mounted there instead; unmount it", ErrNotMounted, v.cfg.Mount, now.source)
	case p.copy < 0:
		return false, fmt.Errorf("%w on %s: another process unmounted it", ErrNotMounted, v.cfg.Mount)
	}
	if err := unix.MoveMount(p.copy, "", unix.AT_FDCWD, v.cfg.Mount, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return false, fmt.Errorf("%w on %s and cannot be remounted: %w", ErrNotMounted, v.cfg.Mount, err)
	}
	unix.Close(p.copy)
	p.moved = true
	return true, p.keep(v.cfg.Mount)
}

// isOurs says whether a mount is this volume's, and notes in it whether there was an earlier one.
func (p *place) isOurs(m *mountInfo) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m.moved = p.moved
	return p.first == nil || p.first.dev == m.dev
}

// topOf is what a path leads to, if it is the root of a mount.
func topOf(path string) (*mountInfo, error) {
	m, unpin, err := pin(path)
	if m != nil {
		unpin()
	}
	return m, err
}

// holds says whether a descriptor of a process is of the file system, by whatever mount. The server is not asked.
func (m *mountInfo) holds(fd string) bool {
	var stx unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, fd, unix.AT_STATX_DONT_SYNC|unix.AT_NO_AUTOMOUNT, unix.STATX_INO, &stx)
	return err == nil && fmt.Sprintf("%d:%d", stx.Dev_major, stx.Dev_minor) == m.dev
}
