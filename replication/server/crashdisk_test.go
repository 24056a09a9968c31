package server

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
)

// crashDisk is an ext4 file system that can lose power.
type crashDisk struct{ image, dir string }

func newCrashDisk(t *testing.T) *crashDisk {
	base := t.TempDir()
	d := &crashDisk{image: base + "/image", dir: base + "/disk"}
	err := errors.Join(os.Mkdir(d.dir, 0o700), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, 4<<30))
	if err == nil {
		err = run("mkfs.ext4", "-q", "-N", "65536", "-J", "size=16", "-E", "lazy_journal_init=1,nodiscard", d.image)
	}
	if err == nil {
		err = d.mount()
	}
	if err != nil {
		t.Skipf("needs mkfs.ext4 and a loop device: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(d.dir, unix.MNT_DETACH) })
	return d
}

func run(argv ...string) error {
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", argv[0], err, out)
	}
	return nil
}

func (d *crashDisk) mount() error { return run("mount", "-o", "loop,noinit_itable", d.image, d.dir) }

func (d *crashDisk) sync() error {
	f, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}

// cut discards everything that is not on the disk. First it writes back a random part of the tree, as the kernel may have done, so that the
// files can be ahead of the journal.
func (d *crashDisk) cut(r *rand.Rand) error {
	share := []float64{0, 0.3, 1}[r.IntN(3)]
	filepath.WalkDir(d.dir+"/back/tree", func(path string, e fs.DirEntry, err error) error {
		if err == nil && (e.IsDir() || e.Type().IsRegular()) && r.Float64() < share {
			if f, err := os.Open(path); err == nil {
				f.Sync()
				f.Close()
			}
		}
		return nil
	})
	f, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN
	if err := errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush), f.Close()); err != nil {
		return err
	}
	err = nstest.Unmount(d.dir)
	for try := 0; err == nil && try < 5; try++ {
		if loops, err := exec.Command("losetup", "--associated", d.image).Output(); err == nil && len(loops) == 0 {
			return d.mount()
		}
		pause()
	}
	// A mount namespace that was created meanwhile keeps the dead file system alive, and mount would attach to it again through the same image.
	old := d.image
	d.image = fmt.Sprintf("%s/image-%d", filepath.Dir(old), r.Uint64())
	return errors.Join(err, run("cp", "--sparse=always", old, d.image), os.Remove(old), d.mount())
}

// syncThrough makes everything durable that was written to a volume.
func syncThrough(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// scramble performs random operations below a directory. Few names make them collide, and those that cannot be done are skipped.
func scramble(r *rand.Rand, dir string, operations int) error {
	path := func() string {
		p := dir
		for range 1 + r.IntN(3) {
			p = filepath.Join(p, string('a'+rune(r.IntN(4))))
			if st, err := os.Lstat(p); err != nil || !st.IsDir() {
				break
			}
		}
		return p
	}
	write := func(p string) error {
		f, err := os.OpenFile(p, os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW, 0o644)
		if err != nil {
			return err
		}
		b := []byte(strings.Repeat(fmt.Sprint(r.Uint32()), 1+r.IntN(30_000)))
		_, err = f.WriteAt(b, r.Int64N(300_000))
		return errors.Join(err, f.Close())
	}
	for operations > 0 {
		var err error
		switch p := path(); r.IntN(14) {
		case 0, 1:
			err = os.Mkdir(p, 0o755)
		case 2, 3:
			err = unix.Rename(p, path())
		case 4:
			err = unix.Renameat2(unix.AT_FDCWD, p, unix.AT_FDCWD, path(), unix.RENAME_EXCHANGE)
		case 5:
			err = os.Remove(p)
		case 6:
			err = os.Link(p, path())
		case 7:
			err = os.Symlink(fmt.Sprint("nowhere/", r.Uint32()), p)
		case 8:
			err = os.Truncate(p, r.Int64N(3)*70_000)
		case 9:
			err = errors.Join(os.Lchown(p, r.IntN(3), r.IntN(3)), os.Chmod(p, fs.FileMode(r.IntN(0o1000))))
		case 10:
			err = unix.Lsetxattr(p, "user.k", fmt.Append(nil, r.IntN(9)), 0)
		default:
			err = write(p)
		}
		if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.ENOTCONN) {
			return err
		} else if err == nil {
			operations--
		}
	}
	return nil
}

// pictureOf describes everything below a directory, without inode numbers. A hard link refers to the first path of its file.
func pictureOf(dir string) (string, error) {
	var out strings.Builder
	first := map[uint64]string{}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err := errors.Join(err, unix.Lstat(path, &st)); err != nil || path == dir {
			return err
		}
		name := path[len(dir):]
		if first[st.Ino] != "" {
			fmt.Fprintf(&out, "%s = %s\n", name, first[st.Ino])
			return nil
		}
		first[st.Ino] = name
		attr := make([]byte, 8)
		n, _ := unix.Lgetxattr(path, "user.k", attr)
		target, _ := os.Readlink(path)
		fmt.Fprintf(&out, "%s %o %d:%d %d %q %q", name, st.Mode, st.Uid, st.Gid, st.Mtim.Nano(), attr[:max(n, 0)], target)
		if st.Mode&unix.S_IFMT == unix.S_IFREG {
			var b []byte
			b, err = os.ReadFile(path)
			fmt.Fprintf(&out, " %d bytes %.6x", len(b), sha256.Sum256(b))
		}
		out.WriteByte('\n')
		return err
	})
	return out.String(), err
}
