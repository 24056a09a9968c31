package smallfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// spareUnit is the granularity of a spare's size, and the usual size of a block.
const spareUnit = 4096

// spares serializes all changes to spare files.
var spares sync.Mutex

func spareOf(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".spare")
}

func noSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// Update is Replace, with mode 0600, for a file that a daemon must be able to write on a full file system.
// It keeps a hidden spare file next to path. Without free space, it overwrites the spare and exchanges the two,
// which is atomic and needs no new block or inode unless the content has grown or the file system is copy-on-write.
//
// Only one process may update a path. A reader must not keep the file open across two updates.
func Update(path string, content []byte) error {
	err := Replace(path, content, 0o600)
	if noSpace(err) {
		if spareErr := useSpare(path, content); !errors.Is(spareErr, fs.ErrNotExist) {
			err = spareErr
		}
	}
	if err != nil {
		return err
	}
	if err := Reserve(path, len(content)); !noSpace(err) {
		return err
	}
	return nil
}

// Reserve prepares for an Update of path with up to size bytes. The file itself need not exist.
func Reserve(path string, size int) error {
	if st, err := os.Stat(spareOf(path)); err == nil && st.Size() >= int64(size) {
		return nil
	}
	spares.Lock()
	defer spares.Unlock()
	return Replace(spareOf(path), make([]byte, (size/spareUnit+1)*spareUnit), 0o600)
}

// Remove deletes a file. If Update has used up its spare, the file becomes the new one.
func Remove(path string) error {
	spares.Lock()
	defer spares.Unlock()
	if unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, spareOf(path), unix.RENAME_NOREPLACE) == nil {
		return nil
	}
	return os.Remove(path)
}

func useSpare(path string, content []byte) error {
	spares.Lock()
	defer spares.Unlock()
	dir, spare := filepath.Dir(path), spareOf(path)
	// Until the previous exchange is durable, a power loss would make the spare the current file again.
	if err := SyncDir(dir); err != nil {
		return err
	}
	f, err := os.OpenFile(spare, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Truncate(int64(len(content)))
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	err = unix.Renameat2(unix.AT_FDCWD, spare, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EINVAL) { // a new file, or a file system without the exchange
		err = unix.Rename(spare, path)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: spare, New: path, Err: err}
	}
	return SyncDir(dir)
}
