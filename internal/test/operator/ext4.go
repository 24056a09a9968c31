package operator

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// disk is an ext4 file system on a loop device. It can hang, and a power cut drops its page cache.
type disk struct {
	dir    string
	resume func() error // set while it hangs
}

// The ioctl EXT4_IOC_SHUTDOWN, and its flags that flush no file data.
const (
	shutdownIoctl = 0x8004587d
	commitJournal = 1
	dropJournal   = 2
)

func runTool(argv ...string) error {
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%q: %w: %s", argv, err, out)
	}
	return nil
}

func newDisk(dir, size string) (*disk, error) {
	d := &disk{dir: dir}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if err := runTool("mkfs.ext4", "-q", "-m", "0", "-b", "4096", "-J", "size=8", d.image(), size); err != nil {
		return nil, err
	}
	return d, d.mount()
}

func (d *disk) image() string { return d.dir + ".ext4" }
func (d *disk) mount() error  { return runTool("mount", "-o", "loop,discard", d.image(), d.dir) }

// hang blocks all writes. The helper thaws the file system when its input closes, so a killed test leaves no process blocked.
func (d *disk) hang() error {
	if d.resume != nil {
		return nil
	}
	cmd := exec.Command("sh", "-c", `trap '' PIPE; fsfreeze -f "$0" || exit; echo; read _; fsfreeze -u "$0"`, d.dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return err
	}
	if _, err := bufio.NewReader(out).ReadByte(); err != nil {
		return fmt.Errorf("freeze %s: %w", d.dir, cmd.Wait())
	}
	d.resume = func() error { return errors.Join(in.Close(), cmd.Wait()) }
	return nil
}

func (d *disk) thaw() error {
	resume := d.resume
	if d.resume = nil; resume == nil {
		return nil
	}
	return resume()
}

// writeBack writes a random part of the page cache to the disk, as the kernel may do at any time.
func (d *disk) writeBack(r *rand.Rand) {
	const chunk = 256 << 10
	share := []float64{0, 0, 0.5, 0.9}[r.IntN(4)]
	if share == 0 || d.resume != nil {
		return
	}
	_ = filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error { // files come and go meanwhile
		if err != nil || !e.Type().IsRegular() {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return nil
		}
		defer f.Close()
		info, err := f.Stat()
		for at := int64(0); err == nil && at < info.Size(); at += chunk {
			if r.Float64() < share {
				err = unix.SyncFileRange(int(f.Fd()), at, chunk, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
			}
		}
		return nil
	})
}

// cut makes the file system fail without writing its page cache.
func (d *disk) cut(how int) error {
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if d.resume != nil {
		how = dropJournal
	}
	return errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), shutdownIoctl, how), d.thaw())
}

// remount mounts what has survived a cut. It uses a copy of the image, because mount would return the failed
// file system while anything still refers to it. Removing the mount point detaches that from the other hosts.
func (d *disk) remount() error {
	next := d.image() + ".next"
	if err := errors.Join(runTool("cp", "--sparse=always", d.image(), next), unix.Unmount(d.dir, unix.MNT_DETACH)); err != nil {
		return err
	}
	return errors.Join(os.Remove(d.dir), os.Mkdir(d.dir, 0o755), os.Rename(next, d.image()), d.mount())
}

// readImage reads the files in a copy of a volume's image, as the manual describes.
func readImage(image, scratch string) (files, error) {
	d := &disk{dir: scratch}
	defer os.Remove(d.image())
	if err := errors.Join(runTool("cp", "--sparse=always", image, d.image()), d.mount()); err != nil {
		return nil, err
	}
	found, err := readFiles(filepath.Join(d.dir, "tree"))
	return found, errors.Join(err, unix.Unmount(d.dir, unix.MNT_DETACH))
}
