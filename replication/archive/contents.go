package archive

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/delta"
)

// contents is the directory with one sparse file for each content number. A content without data needs no file.
type contents string

func (c contents) path(content uint64) string {
	return filepath.Join(string(c), strconv.FormatUint(content>>12, 10), strconv.FormatUint(content, 10))
}

// open returns nil if there is no file.
func (c contents) open(content uint64) (*os.File, error) {
	f, err := openPlain(c.path(content), unix.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return f, err
}

// openPlain saves the system calls with which os.OpenFile tries to add a file to the poller.
func openPlain(path string, flags int) (*os.File, error) {
	for {
		fd, err := unix.Open(path, flags|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
		if err == nil {
			return os.NewFile(uintptr(fd), path), nil
		}
		if err != unix.EINTR {
			return nil, &fs.PathError{Op: "open", Path: path, Err: err}
		}
	}
}

// nextData reads the next blocks that are not in a hole, without verifying them. If there are none, first is math.MaxInt64.
func (c contents) nextData(from delta.Block, buf []byte) (first int64, data []byte, err error) {
	f, err := c.open(from.Content)
	if f == nil {
		return math.MaxInt64, nil, err
	}
	defer f.Close()
	off, err := f.Seek(from.No*delta.BlockSize, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return math.MaxInt64, nil, nil
	} else if err != nil {
		return 0, nil, err
	}
	n, err := f.ReadAt(buf, off-off%delta.BlockSize)
	if err == io.EOF || n >= delta.BlockSize { // the next call reports a bad sector
		err = nil
	}
	return off / delta.BlockSize, padded(buf[:n]), err
}

// readBlocks reads zeros beyond the end of f, which may be nil.
func readBlocks(f *os.File, first delta.Block, buf []byte) error {
	if f == nil {
		clear(buf)
		return nil
	}
	n, err := f.ReadAt(buf, first.No*delta.BlockSize)
	clear(buf[n:])
	if err == io.EOF {
		return nil
	}
	return err
}

func (c contents) dataExtents(content uint64, within delta.Extent) (out []delta.Extent, err error) {
	f, err := c.open(content)
	if f == nil {
		return nil, err
	}
	defer f.Close()
	for no := within.From; no < within.To; {
		data, err := f.Seek(no*delta.BlockSize, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && data/delta.BlockSize >= within.To {
			break
		}
		var hole int64
		if err == nil {
			hole, err = f.Seek(data, unix.SEEK_HOLE)
		}
		if errors.Is(err, unix.ENXIO) {
			break
		} else if err != nil {
			return nil, err
		}
		no = max(min(delta.Blocks(hole), within.To), data/delta.BlockSize+1)
		out = append(out, delta.Extent{From: data / delta.BlockSize, To: no})
	}
	return out, nil
}

// allocated returns the disk space of a content.
func (c contents) allocated(content uint64) int64 {
	var st unix.Stat_t
	if unix.Stat(c.path(content), &st) != nil {
		return 0
	}
	return st.Blocks * 512
}

func (c contents) remove(content uint64) error {
	if err := unix.Unlink(c.path(content)); err != nil && err != unix.ENOENT {
		return fmt.Errorf("cannot delete %s: %w", c.path(content), err)
	}
	return nil
}

const (
	// writePiece is the most that is written at once, and how much may be dirty before the writer waits for the disk.
	// A large burst would delay the fsyncs of a service that shares the disk.
	writePiece = 256 << 10
	// manyFiles is the number of files above which one syncfs is cheaper than an fsync of each.
	manyFiles = 256
)

// writeBack waits until the dirty pages of a file have been sent to the disk. It makes nothing durable.
func writeBack(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
	if err != nil && err != unix.ENOSYS {
		return fmt.Errorf("cannot write %s: %w", f.Name(), err)
	}
	return nil
}

// store makes the blocks of a layer durable, and returns by how much the files have grown.
func (c contents) store(l *delta.Layer) (grown int64, err error) {
	all := l.Contents()
	each := len(all) <= manyFiles
	dirs := map[string]bool{}
	buf := make([]byte, writePiece)
	for _, content := range all {
		before := c.allocated(content)
		if dir := filepath.Dir(c.path(content)); before == 0 && !dirs[dir] {
			dirs[dir], dirs[string(c)] = true, true
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return grown, err
			}
		}
		err := c.storeOne(l, content, buf, each)
		if grown += c.allocated(content) - before; err != nil {
			return grown, err
		}
	}
	if !each {
		return grown, syncFS(string(c))
	}
	for dir := range dirs {
		if err := syncDir(dir); err != nil {
			return grown, err
		}
	}
	return grown, nil
}

func (c contents) storeOne(l *delta.Layer, content uint64, buf []byte, sync bool) error {
	f, err := openPlain(c.path(content), unix.O_WRONLY|unix.O_CREAT)
	if err != nil {
		return err
	}
	defer f.Close()
	slots := l.Slots(content)
	dirty := 0
	for nos := slices.Sorted(maps.Keys(slots)); len(nos) > 0; {
		zero, n := slots[nos[0]] == delta.Zeros, 1
		for n < len(nos) && n*delta.BlockSize < len(buf) && nos[n] == nos[0]+int64(n) && (slots[nos[n]] == delta.Zeros) == zero {
			n++
		}
		first, run := nos[0], buf[:n*delta.BlockSize]
		nos = nos[n:]
		if zero && unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, first*delta.BlockSize, int64(len(run))) == nil {
			continue
		}
		if err := l.Read(delta.Block{Content: content, No: first}, run); err != nil {
			return err
		}
		if _, err := f.WriteAt(run, first*delta.BlockSize); err != nil {
			return err
		}
		if dirty += len(run); dirty >= writePiece {
			if err := writeBack(f); err != nil {
				return err
			}
			dirty = 0
		}
	}
	if sync {
		return f.Sync()
	}
	return nil
}

func syncDir(dir string) error { return withDir(dir, (*os.File).Sync) }

func syncFS(dir string) error {
	return withDir(dir, func(d *os.File) error { return unix.Syncfs(int(d.Fd())) })
}

func withDir(dir string, use func(*os.File) error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return use(d)
}
