package bring

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/merge"
)

const dirFlags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC

// volume finds files by their ids, which a volume shows as inode numbers.
type volume struct {
	merge.Ours
	root int
}

// OpenMount opens the directory at which a volume is mounted, and refuses any other.
// Nothing is mounted in simulated time, so such tests merge into the bare directory.
func OpenMount(path string) (int, error) {
	fd, err := unix.Open(path, dirFlags&^unix.O_NOFOLLOW, 0)
	if err != nil {
		return -1, fmt.Errorf("cannot open %s: %w", path, err)
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err != nil || fs.Type != unix.FUSE_SUPER_MAGIC && !boottime.Simulated() {
		unix.Close(fd)
		return -1, fmt.Errorf("the volume is not mounted at %s", path)
	}
	return fd, nil
}

// statAt describes a name in a directory, or with "" the descriptor itself.
func statAt(dir int, name string) (merge.ID, *merge.OurFile, error) {
	var st unix.Statx_t // the kernel's cache may have its own idea of the change time
	err := unix.Statx(dir, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, &st)
	if err == nil && name != "" && st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		err = unix.EXDEV
	}
	if err != nil {
		return 0, nil, err
	}
	f := &merge.OurFile{Links: int(st.Nlink), Stamp: merge.Stamp{Mode: uint32(st.Mode), UID: st.Uid, GID: st.Gid}}
	if f.Changed, _ = replication.TimeOf(st.Ctime.Sec, st.Ctime.Nsec); !f.IsDir() {
		f.Size = int64(st.Size)
		f.Mtime, _ = replication.TimeOf(st.Mtime.Sec, st.Mtime.Nsec)
	}
	return merge.ID(st.Ino), f, nil
}

// isGone says whether an error means that a name no longer leads to what it led to.
func isGone(err error) bool {
	var e unix.Errno
	return errors.As(err, &e) && slices.Contains([]unix.Errno{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.ESTALE, unix.EXDEV}, e)
}

func namesIn(dir int) ([]string, error) {
	f, err := openAt(dir, ".", dirFlags)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

// read walks over the volume, and remembers the directories and the wanted files.
func (v *volume) read(ctx context.Context, wanted func(merge.ID, string) bool) error {
	root, f, err := statAt(v.root, "")
	if err != nil {
		return fmt.Errorf("cannot inspect the volume: %w", err)
	}
	v.Ours = merge.Ours{Root: root, Files: map[merge.ID]*merge.OurFile{root: f}, Slots: map[merge.Slot]merge.ID{}}
	for todo := []merge.ID{root}; len(todo) > 0; todo = todo[1:] {
		dir := todo[0]
		err := v.inDir(dir, func(fd int) error {
			names, err := namesIn(fd)
			v.Files[dir].Entries = len(names)
			for _, name := range names {
				id, f, err := statAt(fd, name)
				switch {
				case isGone(err):
				case err != nil || ctx.Err() != nil:
					return errors.Join(err, ctx.Err())
				case f.IsDir() && v.Files[id] != nil: // it was moved during the walk
				case f.IsDir() || wanted(id, name):
					f.At = merge.Slot{Dir: dir, Name: name}
					if v.Files[id], v.Slots[f.At] = f, id; f.IsDir() {
						todo = append(todo, id)
					}
				}
			}
			return err
		})
		if err != nil && !isGone(err) {
			return fmt.Errorf("cannot read directory %q in the volume: %w", path.Join(v.wayTo(dir)...), err)
		}
	}
	return nil
}

// wayTo gives the names from the root to a file.
func (v *volume) wayTo(id merge.ID) (names []string) {
	for f := v.Files[id]; f != nil && f.At.Dir != 0 && len(names) < len(v.Files); f = v.Files[f.At.Dir] {
		names = append(names, f.At.Name)
	}
	slices.Reverse(names)
	return names
}

// inDir opens a directory for use. ENOENT: it is no longer where it was seen.
func (v *volume) inDir(dir merge.ID, use func(fd int) error) error {
	fd := v.root
	for _, name := range v.wayTo(dir) {
		next, err := unix.Openat(fd, name, dirFlags, 0)
		if err != nil {
			return err
		}
		defer unix.Close(next)
		fd = next
	}
	if id, _, err := statAt(fd, ""); err != nil {
		return err
	} else if id != dir {
		return unix.ENOENT
	}
	return use(fd)
}
