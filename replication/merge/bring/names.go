package bring

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/merge"
)

// errOvertaken says that somebody else has changed what a step is about.
var errOvertaken = errors.New("changed during the merge")

// besideTries bounds the names that are tried for a file that goes beside another one.
const besideTries = 1000

// waitingName is what a file is called in the directory of the merge.
func waitingName(id merge.ID) string { return fmt.Sprintf("%016x", uint64(id)) }

// do carries out a step, and returns its result.
func (r *run) do(s merge.Step) (result uint64, err error) {
	s.At.Dir = cmp.Or(r.made[s.At.Dir], s.At.Dir)
	switch s.Act {
	case merge.Make:
		id, err := r.makeFile(s)
		return uint64(id), err
	case merge.Hold:
		err = r.hold(s.File)
	case merge.Unname:
		err = r.unname(s)
	case merge.Place, merge.Beside:
		err = r.place(s)
	case merge.Drop:
		if err = unix.Unlinkat(r.desk.fd, waitingName(s.File), unix.AT_REMOVEDIR); err == unix.ENOTEMPTY {
			err = cmp.Or(r.place(s), errOvertaken)
		} else if err == unix.ENOENT {
			err = nil
		}
	default:
		err = r.edit(s)
	}
	if errors.Is(err, errOvertaken) {
		return overtaken, nil
	}
	return done, err
}

func overtakenIfGone(err error) error {
	if isGone(err) {
		return errOvertaken
	}
	return err
}

func (r *run) hold(id merge.ID) error {
	f, name := r.Files[id], waitingName(id)
	if _, _, err := statAt(r.desk.fd, name); !isGone(err) {
		return err
	} else if f == nil {
		return errOvertaken
	}
	return overtakenIfGone(r.inDir(f.At.Dir, func(dir int) error {
		if has, _, err := statAt(dir, f.At.Name); has != id {
			return cmp.Or(err, errOvertaken)
		}
		if !f.IsDir() {
			return unix.Linkat(dir, f.At.Name, r.desk.fd, name, 0)
		}
		err := unix.Renameat2(dir, f.At.Name, r.desk.fd, name, unix.RENAME_NOREPLACE)
		if err == nil {
			f.At = merge.Slot{Dir: r.desk.id, Name: name}
		}
		return err
	}))
}

func (r *run) unname(s merge.Step) error {
	return overtakenIfGone(r.inDir(s.At.Dir, func(dir int) error {
		switch id, f, err := statAt(dir, s.At.Name); {
		case err == unix.ENOENT:
			return nil
		case id != s.Old || f.Stamp != s.Seen:
			return cmp.Or(err, errOvertaken)
		}
		return unix.Unlinkat(dir, s.At.Name, 0)
	}))
}

// place gives a waiting file its name. If the name is taken, the file gets one beside it. If the
// directory is gone, it gets one in the root. So no file is left waiting.
func (r *run) place(s merge.Step) error {
	id, f, err := statAt(r.desk.fd, waitingName(s.File))
	if err == unix.ENOENT { // a directory that was placed before, or a file that could not be held
		return nil
	} else if err != nil {
		return err
	}
	try := 0
	if s.Act == merge.Beside {
		try = 1
	}
	for ; try < besideTries; try++ {
		f.At = merge.Slot{Dir: s.At.Dir, Name: besideName(s.At.Name, try)}
		err = r.inDir(f.At.Dir, func(dir int) error { return r.giveName(s, id, f, dir) })
		switch {
		case err == nil:
			if r.Files[id] = f; try > 0 {
				r.beside = append(r.beside, id)
			}
			return nil
		case isGone(err) || err == unix.EINVAL: // EINVAL: the directory was moved into this one
			s.At.Dir = r.Ours.Root
		case err != unix.EEXIST:
			return err
		}
	}
	return err
}

func (r *run) giveName(s merge.Step, id merge.ID, f *merge.OurFile, dir int) error {
	desk, from, to := r.desk.fd, waitingName(s.File), f.At.Name
	switch has, old, _ := statAt(dir, to); {
	case has == id:
		return nil
	case f.IsDir():
		return unix.Renameat2(desk, from, dir, to, unix.RENAME_NOREPLACE)
	case has == 0 || has != s.Old || f.At != s.At || old.Stamp != s.Seen || old.IsDir():
		return unix.Linkat(desk, from, dir, to, 0)
	}
	if err := unix.Unlinkat(desk, nextName, 0); err != nil && err != unix.ENOENT {
		return err
	}
	if err := unix.Linkat(desk, from, desk, nextName, 0); err != nil {
		return err
	}
	return unix.Renameat(desk, nextName, dir, to)
}

// besideName is name, name.theirs, name.theirs-2 and so on.
func besideName(name string, try int) string {
	if try == 0 {
		return name
	}
	end := ".theirs"
	if try > 1 {
		end += fmt.Sprint("-", try)
	}
	if room := replication.MaxName - len(end); len(name) > room {
		name = strings.ToValidUTF8(name[:room], "")
	}
	return name + end
}
