package memory

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
)

// What an application and the server have mapped both: the region's memory, and that in which checkpoints are handed over.

// memfd makes memory that cannot shrink: whoever maps it never meets its end.
func memfd(name string, size uint64) (*os.File, error) {
	fd, err := unix.MemfdCreate("hanode-"+name, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("cannot allocate memory for %s: memfd_create: %w", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	if err := errors.Join(f.Truncate(int64(round(size))), seal(fd)); err != nil {
		f.Close()
		return nil, fmt.Errorf("cannot allocate memory for %s (%d bytes): %w", name, size, err)
	}
	return f, nil
}

// staging makes the memory through which an application hands its checkpoints over. In huge pages, where the size is worth one and this process may mount: that is one page fault for
// 512, which take 13 µs each in some virtual machines. The application can cut it short then, and harms only itself: see taking.
func (s *Server) staging(r *region, size uint64) (*os.File, error) {
	name, all := "stage "+r.spec.Name, store.BufferSize(r.spec.Size)
	if all < hugePage {
		return memfd(name, all)
	}
	f, err := inHugePages(name, all)
	if err != nil {
		return memfd(name, all)
	}
	// The first checkpoint is of all that the application has written by then. It finds memory that is filled with zeros already.
	if m, err := unix.Mmap(int(f.Fd()), 0, int(min(store.BufferSize(size), store.Spare)), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
		s.wg.Go(func() {
			unix.Madvise(m, unix.MADV_POPULATE_WRITE)
			unix.Munmap(m)
		})
	}
	return f, nil
}

const hugePage = 2 << 20

// inHugePages makes a file in a tmpfs of its own, which nobody else sees and which ends with it. There huge pages do not depend on the system's settings, as a memfd's do.
func inHugePages(name string, size uint64) (*os.File, error) {
	fs, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fs)
	if err := errors.Join(unix.FsconfigSetString(fs, "huge", "within_size"), unix.FsconfigSetString(fs, "size", "0"), unix.FsconfigCreate(fs)); err != nil {
		return nil, err
	}
	mount, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(mount)
	fd, err := unix.Openat(mount, "memory", unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), name)
	if err := f.Truncate(int64(round(size))); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func seal(fd int) error {
	_, err := unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK|unix.F_SEAL_SEAL)
	return err
}

func round(size uint64) uint64 { return image.Blocks(size) * image.Block }

// bring checks memory that an application brought.
func bring(f *os.File, size uint64) error {
	seals, err := unix.FcntlInt(f.Fd(), unix.F_GET_SEALS, 0)
	if err != nil || seals&unix.F_SEAL_SHRINK == 0 {
		return fmt.Errorf("the supplied memory was not created by a memory server (seals %#x, %v)", seals, err)
	}
	st, err := f.Stat()
	if err != nil {
		return err
	}
	if uint64(st.Size()) < round(size) {
		return fmt.Errorf("the supplied memory has %d bytes, but the region needs %d", st.Size(), size)
	}
	return nil
}
