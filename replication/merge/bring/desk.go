package bring

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/merge"
)

const (
	deskPrefix = ".hanode-merge-"
	stateName  = "state"
	countName  = "count" // 8 bytes for each step that is done: its result
	nextName   = "next"  // what is about to be renamed
)

// Results of a step. That of Make is the id of the new file.
const (
	done      uint64 = iota
	overtaken        // somebody else changed the file first, and the step did nothing
	torn             // the step may have done a part of its work
)

// stored is what one merge of a set leaves for the next.
type stored struct {
	Past  merge.Past
	Steps []merge.Step // of the plan that is under way
	Keys  []merge.ID   // of the changes that it settles
}

// desk is the directory of a merge in the volume's root.
type desk struct {
	stored
	root, fd int // fd is -1 while there is no such directory
	name     string
	id       merge.ID
	counted  []uint64
}

func openAt(dir int, name string, flags int) (*os.File, error) {
	fd, err := unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// open reads what an earlier merge has left, if anything.
func (d *desk) open(root int, set string) error {
	d.root, d.fd, d.name = root, -1, deskPrefix+set
	d.Past = merge.Past{Settled: map[merge.ID]bool{}, Made: map[merge.ID]merge.ID{}, Torn: map[merge.ID]bool{}}
	err := d.enter()
	if err == nil {
		err = d.with(stateName, unix.O_RDONLY, func(f *os.File) error { return gob.NewDecoder(f).Decode(&d.stored) })
	}
	if err == nil {
		err = d.with(countName, unix.O_RDONLY, func(f *os.File) error {
			b, err := io.ReadAll(f)
			for ; len(b) >= 8; b = b[8:] {
				d.counted = append(d.counted, binary.LittleEndian.Uint64(b))
			}
			return err
		})
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		d.close()
		return fmt.Errorf("cannot read %s in the volume: %w. Check its contents and move it elsewhere", d.name, err)
	}
	return nil
}

// enter opens the directory. The service's user may own the root, and must not get to write a plan.
func (d *desk) enter() (err error) {
	if d.fd, err = unix.Openat(d.root, d.name, dirFlags, 0); err != nil {
		return err
	}
	id, f, err := statAt(d.fd, "")
	if d.id = id; err == nil && (int(f.UID) != os.Geteuid() || f.Mode&0o077 != 0) {
		return errors.New("it is readable or writable by other users")
	}
	return err
}

func (d *desk) close() {
	if d.fd >= 0 {
		unix.Close(d.fd)
	}
}

func (d *desk) with(name string, flags int, use func(*os.File) error) error {
	f, err := openAt(d.fd, name, flags)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// begin stores a new plan.
func (d *desk) begin() error {
	if d.fd < 0 {
		if err := unix.Mkdirat(d.root, d.name, 0o700); err != nil {
			return err
		}
		if err := d.enter(); err != nil {
			return err
		}
	}
	// New files must not inherit the access list of the root.
	if err := unix.Fremovexattr(d.fd, "system.posix_acl_default"); err != nil && err != unix.ENODATA && err != unix.ENOTSUP {
		return err
	}
	d.counted = nil
	if err := d.sweep(stateName); err != nil {
		return err
	}
	return d.store()
}

func (d *desk) store() error {
	const name = stateName + ".new"
	err := d.with(name, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC, func(f *os.File) error {
		return errors.Join(gob.NewEncoder(f).Encode(&d.stored), f.Sync())
	})
	if err != nil {
		return err
	}
	return unix.Renameat(d.fd, name, d.fd, stateName)
}

func (d *desk) count(result uint64) error {
	return d.with(countName, unix.O_WRONLY|unix.O_CREAT, func(f *os.File) error {
		_, err := f.WriteAt(binary.LittleEndian.AppendUint64(nil, result), int64(8*len(d.counted)))
		d.counted = append(d.counted, result)
		return err
	})
}

// end notes that no plan is under way.
func (d *desk) end() error {
	if err := d.sweep(stateName, countName); err != nil {
		return err
	}
	d.Steps, d.Keys = nil, nil
	return d.store()
}

// sweep removes the files of the directory, except those named. It never removes a directory.
func (d *desk) sweep(except ...string) error {
	names, err := namesIn(d.fd)
	for _, name := range names {
		if !slices.Contains(except, name) {
			err = errors.Join(err, unix.Unlinkat(d.fd, name, 0))
		}
	}
	if err != nil {
		return fmt.Errorf("cannot clean up %s in the volume: %w", d.name, err)
	}
	return nil
}

func (d *desk) remove() error {
	if d.fd < 0 {
		return nil
	}
	if err := d.sweep(); err != nil {
		return err
	}
	return unix.Unlinkat(d.root, d.name, unix.AT_REMOVEDIR)
}
