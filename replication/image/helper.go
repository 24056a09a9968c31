package image

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/loopdev"
	"github.com/hanode/hanode/replication/tree"
)

// Descriptors that the helper inherits, both opened with O_PATH.
const (
	volumeFD = 3 // the replicated directory
	rootFD   = 4 // the mounted file system
)

type action string

const (
	actionMount     action = "mount"
	actionFreeze    action = "freeze"
	actionThaw      action = "thaw"
	actionGrow      action = "grow"
	actionSyncError action = "sync-error"
)

// request is the helper's argument.
type request struct {
	Action action
	Config
	Device string // of the mounted file system
}

// reply is the helper's output.
type reply struct {
	Mounted
	Err string
}

// Helper is the main function of the helper process. It returns the exit status.
func Helper(argument string) int {
	runtime.LockOSThread()                                                          // Pdeathsig refers to the thread that started a program
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE) // a freeze must not outlast this process
	var r request
	var out reply
	err := json.Unmarshal([]byte(argument), &r)
	if err == nil {
		out.Mounted, err = r.run()
	}
	if err != nil {
		out.Err = err.Error()
	}
	_ = json.NewEncoder(os.Stdout).Encode(out) // if the volume server has exited, a freeze must still end
	switch {
	case err != nil:
		return 1
	case r.Action == actionFreeze && awaitThaw() != nil:
		return 1
	}
	return 0
}

func (r *request) run() (Mounted, error) {
	switch r.Action {
	case actionMount:
		return r.mount()
	case actionSyncError:
		return Mounted{}, syncErrorFlag()
	}
	root, err := reopen(rootFD)
	if err != nil {
		return Mounted{}, err
	}
	defer unix.Close(root)
	switch r.Action {
	case actionFreeze:
		return Mounted{}, freeze(root)
	case actionThaw:
		return Mounted{}, thaw(root)
	case actionGrow:
		return Mounted{}, r.grow(root)
	}
	return Mounted{}, fmt.Errorf("unknown action %q", r.Action)
}

// awaitThaw ends a freeze. A byte on stdin means that the service continues, and the end of stdin that the tenure is over.
func awaitThaw() error {
	root, err := reopen(rootFD)
	if err != nil {
		return err
	}
	if n, _ := os.Stdin.Read(make([]byte, 1)); n == 0 {
		return shutDown(root)
	}
	return thaw(root)
}

// mountOptions leave barriers on, because a flush is what makes an fsync wait for the standby.
// With discard, deleted files free their space on all replicas. The inode tables need no zeroing, because the image is sparse.
const mountOptions = "errors=remount-ro,data=ordered,discard,noinit_itable"

func (r *request) mount() (out Mounted, err error) {
	if err := r.unmountEarlierAttempt(); err != nil {
		return out, err
	}
	file, created, err := r.openImage()
	if err != nil {
		return out, err
	}
	defer file.Close()
	out.Created = created
	device, err := loopdev.Attach(unix.LoopConfig{Fd: uint32(file.Fd()), Size: blockSize, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_DIRECT_IO}})
	if err != nil {
		return out, fmt.Errorf("cannot attach a loop device: %w", err)
	}
	defer device.Close()
	if out.Checked, err = r.mountChecked(device); err != nil {
		return out, err
	}
	var super superblock
	if created {
		err = r.finishImage()
	}
	if err == nil {
		super, err = readSuperblock(device) // the journal may have contained a new size
	}
	if err == nil {
		err = r.showRoot()
	}
	if err != nil {
		return out, errors.Join(err, r.unmountEarlierAttempt())
	}
	out.Size = super.size
	return out, nil
}

// mountChecked mounts the file system, after a check if it has recorded an error. An error that only the journal has recorded reaches the
// superblock with the first mount.
func (r *request) mountChecked(device *os.File) (checked string, _ error) {
	for mounted := false; !mounted || checked == ""; mounted = true {
		super, err := readSuperblock(device)
		if mounted {
			if err == nil && !super.hasErrors {
				break
			}
			err = errors.Join(err, os.NewSyscallError("umount", unix.Unmount(r.Path, unix.MNT_DETACH)))
		}
		if err != nil {
			return "", err
		}
		if super.hasErrors {
			checked = check(device.Name())
		}
		if err := unix.Mount(device.Name(), r.Path, "ext4", r.mountFlags(), mountOptions); err != nil {
			return checked, fmt.Errorf("cannot mount %s, see the kernel log: %w", device.Name(), err)
		}
	}
	return checked, nil
}

func (r *request) mountFlags() uintptr {
	flags := uintptr(unix.MS_NOATIME)
	if !r.Suid {
		flags |= unix.MS_NOSUID
	}
	if !r.Dev {
		flags |= unix.MS_NODEV
	}
	return flags
}

func (r *request) unmountEarlierAttempt() error {
	top, err := topMount(r.Path)
	if err != nil || !IsMount(top) {
		return err
	}
	return os.NewSyscallError("umount", unix.Unmount(r.Path, unix.MNT_DETACH))
}

// inVolume is the path of a file in the replicated directory, even while the image is mounted on top of it.
func inVolume(name string) string { return fdPath(volumeFD) + "/" + name }

// openImage opens and locks the image. If there is none, it formats one under the temporary name.
func (r *request) openImage() (file *os.File, created bool, err error) {
	if file, err = openLocked(FileName, 0); !errors.Is(err, os.ErrNotExist) {
		return file, false, err
	}
	if name, err := PlainFile(inVolume(".")); err != nil {
		return nil, false, err
	} else if name != "" {
		return nil, false, fmt.Errorf("the volume contains plain files such as %q, which an image would hide: remove the volume from the spec, and add it again without the layout key", name)
	}
	if file, err = openLocked(unfinishedName, unix.O_CREAT); err != nil {
		return nil, false, err
	}
	if err := r.format(file); err != nil {
		file.Close()
		return nil, false, err
	}
	return file, true, nil
}

// lockWait bounds the wait for the loop device of an earlier attempt.
const lockWait = 5 * time.Second

// openLocked returns a file whose lock lasts as long as its loop device. Two mounts of one image would corrupt it.
func openLocked(name string, flags int) (*os.File, error) {
	fd, err := unix.Open(inVolume(name), unix.O_RDWR|unix.O_DIRECT|unix.O_NOFOLLOW|unix.O_CLOEXEC|flags, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot open %s: %w", name, err)
	}
	for deadline := time.Now().Add(lockWait); ; time.Sleep(10 * time.Millisecond) {
		if err = unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return os.NewFile(uintptr(fd), name), nil
		}
		if time.Now().After(deadline) {
			unix.Close(fd)
			return nil, fmt.Errorf("%s is in use by another loop device or process: %w", name, err)
		}
	}
}

// features are listed in full, because the defaults of a recent mke2fs can be too new for the kernel of another node.
const features = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super,large_file,huge_file,dir_nlink,extra_isize,metadata_csum"

// bytesPerInode gives twice as many inodes as the default, because this layout is for small files.
const bytesPerInode = 8192

func (r *request) format(file *os.File) error {
	blocks := r.Size / blockSize
	if err := errors.Join(file.Truncate(0), file.Truncate(blocks*blockSize)); err != nil {
		return err
	}
	output, err := runTool("mke2fs", "-q", "-F", "-t", "ext4", "-T", "default", "-O", features, "-b", strconv.Itoa(blockSize), "-I", "256", "-i", strconv.Itoa(bytesPerInode), "-m", "0",
		"-E", "lazy_itable_init=1,lazy_journal_init=1", filepath.Join(r.Path, unfinishedName), strconv.FormatInt(blocks, 10))
	if err != nil {
		return fmt.Errorf("mke2fs failed: %w: %s", err, output)
	}
	return nil
}

// finishImage creates the volume's root directory in a new image that is mounted, and then gives the image its final name.
func (r *request) finishImage() error {
	if err := os.Mkdir(filepath.Join(r.Path, RootName), 0o755); err != nil {
		return err
	}
	if err := tree.Cover(r.Path, inVolume(".")); err != nil {
		return err
	}
	if err := withDirectory(r.Path, unix.Syncfs); err != nil {
		return err
	}
	if err := os.Rename(inVolume(unfinishedName), inVolume(FileName)); err != nil {
		return err
	}
	return withDirectory(inVolume("."), unix.Fsync)
}

func withDirectory(path string, sync func(fd int) error) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("sync", sync(int(dir.Fd())))
}

// showRoot replaces the mount of the whole file system with one of the volume's root directory.
func (r *request) showRoot() error {
	root, err := unix.OpenTree(unix.AT_FDCWD, filepath.Join(r.Path, RootName), unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return fmt.Errorf("cannot open the directory %q in the image: %w", RootName, err)
	}
	defer unix.Close(root)
	if err := unix.Unmount(r.Path, unix.MNT_DETACH); err != nil {
		return os.NewSyscallError("umount", err)
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(root, "", unix.AT_FDCWD, r.Path, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// syncErrorFlag waits until the kernel has marked the image as having errors, and then syncs the image.
func syncErrorFlag() error {
	file, err := os.OpenFile(inVolume(FileName), os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	for ; ; time.Sleep(10 * time.Millisecond) {
		if super, err := readSuperblock(file); err != nil {
			return err
		} else if super.hasErrors {
			return file.Sync()
		}
	}
}

// check repairs what e2fsck can repair without asking, and describes the result. A file system that still has errors is mounted anyway, as Linux does at boot.
//
// Without -f, e2fsck skips the check if replaying the journal has restored a superblock without the error flag.
func check(device string) string {
	const corrected, uncorrected = 1 | 2, 4 // bits of the exit status; see e2fsck(8)
	output, err := runTool("e2fsck", "-f", "-p", device)
	if err == nil {
		return "the file system had recorded an error, but e2fsck found nothing to repair: " + output
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode()&^corrected == 0 {
		repairs := output
		if output, err = runTool("e2fsck", "-f", "-n", device); err == nil {
			return "the file system had errors, and e2fsck repaired it: " + repairs
		}
	}
	if errors.As(err, &exit) && exit.Exited() && exit.ExitCode()&uncorrected != 0 {
		return "the file system has errors that e2fsck could not repair: " + output
	}
	return fmt.Sprintf("the file system may still have errors, because e2fsck did not complete (%v): %s", err, output)
}

// maxOutput is how much of the end of a program's output is reported.
const maxOutput = 1000

func runTool(name string, args ...string) (string, error) {
	path, err := findTool(name)
	if err != nil {
		return "", err
	}
	cmd := exec.Command(path, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.CombinedOutput()
	return strings.Join(strings.Fields(string(output[max(0, len(output)-maxOutput):])), " "), err
}

// grow can be repeated after a crash at any point. The file is enlarged first, and ext4 journals its own part.
func (r *request) grow(root int) error {
	file, err := os.OpenFile(inVolume(FileName), os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if size := r.Size / blockSize * blockSize; info.Size() < size {
		if err := errors.Join(file.Truncate(size), file.Sync()); err != nil {
			return err
		}
	}
	device, err := os.Open(r.Device)
	if err != nil {
		return err
	}
	defer device.Close()
	if err := unix.IoctlSetInt(int(device.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
		return os.NewSyscallError("LOOP_SET_CAPACITY", err)
	}
	return resize(root, r.Size)
}
