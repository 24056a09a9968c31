package tree

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

const capabilityXattr = "security.capability"

// setAttr sets what Valid names and nothing else: the kernel's own taking away of setuid bits by chown and truncate is undone, because the
// active records it when it is wanted.
//
// A chown or chmod that would change nothing is skipped, because each costs a transaction of the file system and an event for
// the Watcher. For example, tar sets the owner of every file that it creates.
func (t *Tree) setAttr(op *replication.Op) (Stat, error) {
	n, err := t.need(op.ID)
	if err != nil {
		return Stat{}, err
	}
	defer t.release(n)
	fd, err := t.anyFd(n)
	if err != nil {
		return Stat{}, err
	}
	st, err := fstat(fd)
	if err != nil {
		return Stat{}, fail("stat", op.ID, err)
	}
	modified := op.Valid&replication.ValidSize != 0 // st is outdated
	if modified {
		dfd, err := t.dataFd(n)
		if err != nil {
			return Stat{}, err
		}
		if err := t.stamper.truncate(op.ID, dfd, op.Len); err != nil {
			return Stat{}, fail("truncate", op.ID, err)
		}
	}
	uid, gid, mode := st.Uid, st.Gid, st.Mode&0o7777
	if op.Valid&replication.ValidUID != 0 {
		uid = op.UID
	}
	if op.Valid&replication.ValidGID != 0 {
		gid = op.GID
	}
	if op.Valid&replication.ValidMode != 0 {
		mode = op.Mode & 0o7777
		n.inherit.Store(inheritUnknown)
	}
	if uid != st.Uid || gid != st.Gid || op.Valid&(replication.ValidUID|replication.ValidGID) != 0 && t.mayHaveCapabilities(n) {
		if err := unix.Fchownat(fd, "", int(uid), int(gid), unix.AT_EMPTY_PATH); err != nil {
			return Stat{}, fail("chown", op.ID, err)
		}
		modified = true
	}
	// The group bits of the mode are the mask of an ACL, so setting the same mode would not change the ACL either.
	if n.typ != unix.S_IFLNK && (mode != st.Mode&0o7777 || modified && mode&(unix.S_ISUID|unix.S_ISGID) != 0) {
		if err := t.chmod(n, mode); err != nil {
			return Stat{}, fail("chmod", op.ID, err)
		}
		st.Mode = n.typ | mode
		modified = modified || mode&unix.S_ISGID != 0 // the kernel may have dropped that bit
	}
	if op.Valid&replication.ValidAtime != 0 {
		if err := setTimes(fd, op.Atime, omit); err != nil {
			return Stat{}, fail("set the timestamps", op.ID, err)
		}
		modified = true
	}
	mtime, ctime := int64(omit), op.Time
	if op.Valid&(replication.ValidMtime|replication.ValidSize) != 0 {
		mtime = op.Time
	}
	if op.Valid&replication.ValidMtime != 0 { // op.Time is what somebody wanted as the mtime
		if ctime = op.Off; ctime == 0 { // it was recorded by a version that does not say
			ctime = time.Now().UnixNano()
		}
	}
	t.stampTimes(n, mtime, ctime)
	if modified {
		return t.stat(n)
	}
	return t.shown(n.id, n, &st), nil
}

// mayHaveCapabilities reports whether a chown could remove file capabilities, which it does even if the owner stays the same.
func (t *Tree) mayHaveCapabilities(n *inode) bool {
	_, err := t.getxattr(n, capabilityXattr, nil)
	return err != unix.ENODATA
}

// chmod sets the mode by a descriptor that is there: by the name of an O_PATH one in /proc it costs several times as much.
func (t *Tree) chmod(n *inode, mode uint32) error {
	for _, kind := range [...]int{writeFd, readFd} {
		if fd := n.fds[kind].Load(); fd >= 0 {
			return unix.Fchmod(int(fd), mode)
		}
	}
	fd, err := t.fd(n, pathFd)
	if err != nil {
		return err
	}
	return unix.Chmod(procPath(fd), mode)
}
