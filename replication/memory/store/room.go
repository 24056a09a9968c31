package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/memory/image"
)

// A file of a tmpfs is sparse, and a store into a page that the full file system cannot give ends the process (SIGBUS). So everything gets its memory before it is
// written: the images when their regions are made or grow, buffers and message logs as they fill, with something kept for the ordinary checkpoint.

// Spare is what a buffer keeps once it had it, in bytes: an image of 64 MiB with its table.
const Spare = 64<<20 + 64<<20/image.Block*EntrySize

// NoRoom is the error that the file system of the images has too little memory left.
type NoRoom struct {
	Need uint64 // bytes that are missing
	text string
}

func (e *NoRoom) Error() string { return e.text }

// Lacks says for want of how many bytes something could not be done; 0: that was not the reason.
func Lacks(err error) uint64 {
	var e *NoRoom
	if errors.As(err, &e) {
		return e.Need
	}
	return 0
}

// Left is how many bytes the file system of the images has left.
func (s *Store) Left() uint64 {
	var fs unix.Statfs_t
	if unix.Statfs(s.dir, &fs) != nil {
		return 0
	}
	return fs.Bavail * uint64(fs.Bsize)
}

// reserve gives the bytes of a file their memory, or none of them. They had none.
func reserve(f *os.File, from, to uint64) error {
	const step = 16 << 20 // a signal undoes the call that it interrupts
	for begin := from; from < to; {
		n := min(to-from, step)
		switch err := unix.Fallocate(int(f.Fd()), 0, int64(from), int64(n)); {
		case err == nil:
			from += n
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.ENOSPC):
			err = noRoom(f.Name(), to-from)
			release(f, begin, to)
			return err
		default:
			return fmt.Errorf("cannot reserve %d bytes in %s: %w", n, f.Name(), err)
		}
	}
	return nil
}

// release takes the memory of these bytes away.
func release(f *os.File, from, to uint64) bool {
	return from >= to || unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(from), int64(to-from)) == nil
}

func noRoom(path string, need uint64) error {
	mount := mountOf(filepath.Dir(path))
	var fs unix.Statfs_t
	if err := unix.Statfs(mount, &fs); err != nil {
		return fmt.Errorf("statfs %s: %w", mount, err)
	}
	return &NoRoom{need, fmt.Sprintf("%s more is needed in %s, which has %s of %s free: enlarge the file system (mount -o remount,size=… %s), delete other files in it, or reduce the size of the region in the spec",
		human.Bytes(human.RoundUp(int64(need))), mount, human.Bytes(fs.Bavail*uint64(fs.Bsize)), human.Bytes(fs.Blocks*uint64(fs.Bsize)), mount)}
}

// mountOf is the root of the file system in which a directory lies.
func mountOf(dir string) string {
	for at := device(dir); dir != "/"; dir = filepath.Dir(dir) {
		if device(filepath.Dir(dir)) != at {
			break
		}
	}
	return dir
}

func device(dir string) uint64 {
	if st, err := os.Stat(dir); err == nil {
		if s, ok := st.Sys().(*syscall.Stat_t); ok {
			return s.Dev
		}
	}
	return 0
}

// allocated is how many bytes of a file have memory.
func allocated(f *os.File) uint64 {
	if st, err := f.Stat(); err == nil {
		if s, ok := st.Sys().(*syscall.Stat_t); ok {
			return uint64(s.Blocks) * 512
		}
	}
	return 0
}

// Reserve gives the region memory for an image of size bytes, which it keeps. An image is committed only after it. NoRoom: nothing has changed.
func (r *Region) Reserve(size uint64) error {
	if size <= r.room {
		return nil
	}
	data := uint64(len(r.mem) - len(r.data))
	from, to := data+image.Blocks(r.room)*image.Block, data+image.Blocks(size)*image.Block
	if r.room == 0 {
		gather(r.file, r.mem, 0, to)
	} else {
		gather(r.file, r.mem, from, to)
	}
	if err := reserve(r.file, from, to); err != nil {
		return fmt.Errorf("cannot allocate region %s (%d bytes): %w", r.Name, size, err)
	}
	r.room = size
	return nil
}

// Reserve gives a buffer memory for a table of so many bytes at its beginning, and for blocks from one place to another. NoRoom: nothing is lost.
func (b *Buffer) Reserve(table, from, to uint64) error {
	if table > b.table {
		if err := reserve(b.file, b.table, table); err != nil {
			return fmt.Errorf("cannot allocate image buffer %s: %w", b.Name, err)
		}
		b.table = table
	}
	if to > b.most {
		from = max(b.most, from)
		err := b.grow(from, min((to+huge-1)/huge*huge, uint64(len(b.Mem))))
		if err != nil {
			err = b.grow(from, to)
		}
		if err != nil {
			return fmt.Errorf("cannot allocate image buffer %s: %w", b.Name, err)
		}
	}
	return nil
}

// Keep gives a buffer memory up to there that is not filled yet: that is quick, and the image that comes first takes longer.
func (b *Buffer) Keep(to uint64) error {
	if to <= b.most {
		return nil
	}
	err := reserve(b.file, b.most, to)
	if err == nil {
		b.most = to
	}
	return err
}

func (b *Buffer) grow(from, to uint64) error {
	if b.most == 0 {
		gather(b.file, b.Mem, 0, to)
	} else {
		gather(b.file, b.Mem, from, to)
	}
	err := reserve(b.file, from, to)
	if err == nil {
		b.most = to
	}
	return err
}
