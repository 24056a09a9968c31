package tree

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// A snapshot lets a tree return to the state that it had before a repair (docs/decisions). It has
// three parts, and each is durable before the tree loses what it holds:
//
//   - The manifest lists every name and the attributes of every inode. It is written and synced
//     once, so later changes of names and attributes cost nothing.
//   - The block log has the old content of each block, saved before its first overwrite.
//   - A regular file that loses its last name is retained by a hard link, without its file id. This
//     relies on the file system to commit the link no later than the unlink of the same inode.
//
// The snapshot is a directory in limbo. Whoever deletes a tree deletes it too, and versions that do
// not know snapshots remove it when they open the tree.
const (
	snapshotName = "preserved"
	manifestName = "manifest"
	blockLogName = "blocks"
	reserveName  = "reserve" // allocated space that a rollback releases, in case the disk is full
	reserveBytes = 1 << 20
)

type snapshot struct {
	dir *os.File

	mu       sync.Mutex
	files    map[FileID]oldFile // the regular files of the snapshot
	retained map[FileID]bool    // those that have left the tree; an inode with such an id is a different file
	log      *blockLog
}

// oldFile is a regular file of the snapshot.
type oldFile struct {
	size   int64
	intact int64 // the log has all data from this offset on, because the file was truncated
	logged int64 // the end of its last record in the log
}

func (t *Tree) snapshotPath() string { return filepath.Join(t.dir, limboName, snapshotName) }

// HasSnapshot reports whether the backing directory dir contains a snapshot.
func HasSnapshot(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, limboName, snapshotName))
	return err == nil
}

func retainedName(id FileID) string { return fmt.Sprintf("%016x", uint64(id)) }

// TakeSnapshot makes the tree durable and preserves its current state until DropSnapshot. The tree
// must be settled and idle, and the caller unsettles it before the next change. It takes time in
// proportion to the number of files, and copies no content.
func (t *Tree) TakeSnapshot(ctx context.Context) error {
	defer t.changing().done()
	if !t.settled.Load() {
		return errors.New("cannot take a snapshot: the journal has not been fully applied")
	}
	if err := t.DropSnapshot(); err != nil {
		return err
	}
	err := t.writeSnapshot(ctx)
	if err == nil {
		err = t.Sync()
	}
	if err == nil {
		err = t.OpenSnapshot()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("cannot take a snapshot of %s: %w", t.dir, err), t.DropSnapshot())
	}
	return nil
}

func (t *Tree) writeSnapshot(ctx context.Context) error {
	dir := t.snapshotPath()
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	t.watcher.mark(t.limbofd, snapshotName)
	if err := os.WriteFile(filepath.Join(dir, reserveName), make([]byte, reserveBytes), 0o600); err != nil {
		return err
	}
	if err := createBlockLog(filepath.Join(dir, blockLogName)); err != nil {
		return err
	}
	return t.writeManifest(ctx, filepath.Join(dir, manifestName))
}

// OpenSnapshot resumes the snapshot of an earlier run. It must be called before the tree is changed.
func (t *Tree) OpenSnapshot() (err error) {
	defer t.changing().done()
	s := &snapshot{files: map[FileID]oldFile{}, retained: map[FileID]bool{}}
	if s.dir, err = os.Open(t.snapshotPath()); err != nil {
		return err
	}
	err = readManifest(filepath.Join(s.dir.Name(), manifestName), func(_ byte, i *Item) error {
		if i.Type == unix.S_IFREG {
			s.files[i.ID] = oldFile{size: i.Stat.Size, intact: i.Stat.Size}
		}
		return nil
	})
	if err == nil {
		err = t.findRetained(s)
	}
	if err == nil {
		err = s.openLog()
	}
	if err != nil {
		s.dir.Close()
		return err
	}
	t.snapshot.Swap(s).close()
	return nil
}

// findRetained lists the retained files. One that is still in the tree was being retained or
// reinstated when the last run ended, and loses its extra link.
func (t *Tree) findRetained(s *snapshot) error {
	names, err := namesIn(s.fd())
	if err != nil {
		return err
	}
	for _, name := range names {
		n, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			continue
		}
		h, _, err := handleAt(s.fd(), name)
		if err != nil {
			return err
		}
		if inTree, ok := t.index.get(FileID(n)); !ok || inTree != h {
			s.retained[FileID(n)] = true
		} else if err := unix.Unlinkat(s.fd(), name, 0); err != nil {
			return err
		}
	}
	return nil
}

// DropSnapshot deletes the snapshot, or what remains of one. Nothing else may be changing the tree.
func (t *Tree) DropSnapshot() error {
	defer t.changing().done()
	t.snapshot.Swap(nil).close()
	return os.RemoveAll(t.snapshotPath())
}

func (s *snapshot) fd() int { return int(s.dir.Fd()) }

func (s *snapshot) close() {
	if s != nil {
		s.log.file.Close()
		s.dir.Close()
	}
}

// retain keeps a file of the snapshot that is about to leave the tree, and takes its file id away.
func (t *Tree) retain(id FileID) error {
	s := t.snapshot.Load()
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, old := s.files[id]; !old || s.retained[id] {
		return nil
	}
	n, err := t.acquire(id)
	if err != nil {
		return err
	}
	defer t.release(n)
	fd, err := t.anyFd(n)
	if err != nil {
		return err
	}
	if err := unix.Linkat(fd, "", s.fd(), retainedName(id), unix.AT_EMPTY_PATH); err != nil {
		return fail("preserve the content", id, err)
	}
	if err := unix.Removexattr(procPath(fd), idXattr); err != nil {
		return errors.Join(fail("preserve the content", id, err), unix.Unlinkat(s.fd(), retainedName(id), 0))
	}
	s.retained[id] = true
	t.forgetInode(id)
	return nil
}

// Prepare saves what the operations will overwrite, so that applying them takes one sync instead of
// one each. It is optional, and does nothing without a snapshot.
func (t *Tree) Prepare(ops ...replication.Op) error {
	defer t.changing().done()
	s := t.snapshot.Load()
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range ops {
		if _, err := t.save(s, &ops[i]); err != nil {
			return err
		}
	}
	return nil
}

// protect returns when the old content that an operation overwrites is durable in the block log.
func (t *Tree) protect(s *snapshot, op *replication.Op) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	destructive, err := t.save(s, op)
	if err != nil || !destructive {
		return err
	}
	return s.log.syncTo(s.files[op.ID].logged)
}

// save logs the blocks that an operation overwrites. It reports whether the operation touches
// content of the snapshot. s.mu is held.
func (t *Tree) save(s *snapshot, op *replication.Op) (bool, error) {
	old, ok := s.files[op.ID]
	if !ok || s.retained[op.ID] {
		return false, nil
	}
	from, length, truncates := op.Off, op.Len, false
	switch {
	case op.Kind == replication.Write:
		length = int64(len(op.Data))
	case op.Kind == replication.Fallocate && op.Flags&(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_ZERO_RANGE) != 0:
	case op.Kind == replication.SetAttr && op.Valid&replication.ValidSize != 0:
		from, length, truncates = op.Len, old.size, true
	default:
		return false, nil
	}
	if from < 0 || from >= old.size || length <= 0 {
		return false, nil
	}
	to := min(blockCeil(from+min(length, old.size-from)), old.intact)
	if from = blockFloor(from); from >= to {
		return true, nil
	}
	end := s.log.end
	err := t.saveRange(s.log, op.ID, from, to, truncates)
	if err == nil && truncates {
		if err = s.log.append(logRecord{kind: logTruncated, id: op.ID, off: from}); err == nil {
			old.intact = from
		}
	}
	if s.log.end > end {
		old.logged = s.log.end
		s.files[op.ID] = old
	}
	if err != nil {
		return true, fail("preserve the old content", op.ID, err)
	}
	return true, nil
}
