// Package storage is the program behind the file and disk checks. It runs as a child of the daemon, because a system call on a failed disk can
// block uninterruptibly, and a daemon with such a thread could not exit. Its output and exit status are those of a monitoring plug-in.
package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
)

// Flag selects this program among the arguments of exec-child.
const Flag = "--storage"

// The exit statuses of a monitoring plug-in.
const (
	OK = iota
	Warning
	Critical
	Unknown
)

const blockSize = 4096

// Main takes the arguments "file PATH MAX_AGE_IN_NANOSECONDS" or "disk PATH MIN_FREE_IN_BYTES". A limit of 0 is not checked.
func Main(args []string, out io.Writer) int {
	status, text := Unknown, "this is an internal command of the daemon"
	if len(args) == 3 {
		switch limit, err := strconv.ParseInt(args[2], 10, 64); {
		case err != nil:
		case args[0] == "file":
			status, text = file(args[1], time.Duration(limit))
		case args[0] == "disk":
			status, text = disk(args[1], limit)
		}
	}
	fmt.Fprintln(out, text)
	return status
}

func file(path string, maxAge time.Duration) (int, string) {
	info, err := os.Stat(path)
	if err == nil && info.Mode().IsRegular() { // opening a device or a pipe can have side effects
		err = read(path, 0, make([]byte, 1))
	}
	if err != nil {
		return Critical, err.Error()
	}
	age := max(0, time.Since(info.ModTime()))
	text := fmt.Sprintf("%s was modified %s ago", path, human.Duration(age.Round(time.Second)))
	if maxAge > 0 && age > maxAge {
		return Critical, fmt.Sprintf("%s (max_age = %v)", text, maxAge)
	}
	return OK, text
}

func read(path string, flags int, buf []byte) error {
	f, err := os.OpenFile(path, os.O_RDONLY|flags, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err = f.Read(buf); errors.Is(err, io.EOF) && flags&unix.O_DIRECT == 0 {
		return nil
	}
	return err
}

func disk(path string, minFree int64) (int, string) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return Critical, err.Error()
	case info.IsDir():
		return fileSystem(path, minFree)
	case info.Mode().Type() != os.ModeDevice:
		return Unknown, path + " is neither a directory nor a block device"
	}
	buf, err := unix.Mmap(-1, 0, blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // O_DIRECT needs aligned memory
	if err != nil {
		return Unknown, err.Error()
	}
	defer unix.Munmap(buf)
	if err := read(path, unix.O_DIRECT, buf); err != nil {
		return Critical, fmt.Sprintf("cannot read the first block of %s: %v", path, err)
	}
	return OK, "read the first block of " + path
}

func fileSystem(dir string, minFree int64) (int, string) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return Critical, fmt.Sprintf("cannot query the file system of %s: %v", dir, err)
	}
	if fs.Flags&unix.ST_RDONLY != 0 {
		return Critical, "the file system of " + dir + " is read-only"
	}
	free := fs.Bavail * uint64(fs.Frsize)
	text := fmt.Sprintf("%s has %s free", dir, human.Bytes(free))
	switch err := write(dir); {
	case errors.Is(err, unix.EOPNOTSUPP):
		text += " (writes were not tested: the file system has no unnamed files)"
	case err != nil:
		return Critical, fmt.Sprintf("cannot write to %s: %v", dir, errors.Unwrap(err))
	}
	if free < uint64(minFree) {
		return Warning, fmt.Sprintf("%s, less than min_free", text)
	}
	return OK, text
}

// write syncs one block to a file without a name, so that nothing remains if the check is killed.
func write(dir string) error {
	f, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Write(make([]byte, blockSize)); err != nil {
		return err
	}
	return f.Sync()
}
