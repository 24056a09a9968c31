package disks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/tree"
)

// GoesTo is the directory that the files of a volume become: the one ordered, else where they were mounted; but where they are already, if an order was cut short.
func (p *Place) GoesTo(dir string) string {
	if to, moved := p.leftFor(); moved {
		return to
	}
	if dir == "" {
		return p.Path
	}
	return dir
}

// leftFor says that the files of a volume have become a plain directory already, by an order that was cut short: their tree is not in the backing directory any more.
func (p *Place) leftFor() (to string, yes bool) {
	if p.Leaving == "" {
		return "", false
	}
	if _, err := os.Lstat(filepath.Join(p.Backing, "tree")); !errors.Is(err, os.ErrNotExist) {
		return "", false
	}
	_, err := os.Lstat(p.Leaving) // on the same file system: if that is not mounted, neither is there
	return p.Leaving, err == nil
}

// GiveBack makes the files of a volume the plain directory to, and forgets the volume. It is noted first, so that an order that is cut short anywhere can be given again.
// finish brings them to where the journal of the volumes ends that were served with it. left: what was set aside stays.
func GiveBack(file, volume, to string, finish func(map[string]Place) error) (left bool, err error) {
	k, err := Read(file)
	if err != nil {
		return false, err
	}
	at := k.Had[volume]
	if _, moved := at.leftFor(); !moved {
		if !at.Adopted && !at.Removed && at.Leaving == "" {
			if err := finish(k.servedWith(at.Files)); err != nil {
				return false, err
			}
		}
		at.Leaving = to
		k.Had[volume] = at
		if err := Write(file, k); err != nil {
			return false, err
		}
		if err := tree.Release(at.Backing, to); err != nil {
			return false, err
		}
	}
	if left, err = removeRest(at.Backing); err != nil {
		return left, err
	}
	if to != at.Path {
		if err := LetGo(at.Path); err != nil {
			return left, err
		}
	}
	delete(k.Had, volume)
	k.Made = slices.DeleteFunc(k.Made, func(s string) bool { return s == at.Backing })
	k.Mounts = slices.DeleteFunc(k.Mounts, func(s string) bool { return s == at.Path })
	return left, Write(file, k)
}

// servedWith are the volumes that were served together. A service may have lost its volumes and got others since, with other files under the same numbers.
func (k *Kept) servedWith(files uint32) map[string]Place {
	out := map[string]Place{}
	for name, p := range k.Had {
		if p.Files == files && !p.Removed {
			out[name] = p
		}
	}
	return out
}

// InPlaces puts volumes that were served where their numbers say. Those that were given back leave their places empty.
func InPlaces(had map[string]Place) ([]cluster.VolumeSpec, error) {
	all := make([]cluster.VolumeSpec, 1, 4)
	for name, p := range had {
		if p.Adopted || p.Leaving != "" {
			continue
		}
		for len(all) < int(p.Number) {
			all = append(all, cluster.VolumeSpec{})
		}
		at := &all[max(p.Number, 1)-1]
		if at.Name != "" {
			return nil, fmt.Errorf("%s and %s have both been volume number %d of the service at different times", at.Name, name, p.Number)
		}
		*at = cluster.VolumeSpec{Name: name, Path: p.Path, Backing: p.Backing, JournalSize: p.Journal}
	}
	return all, nil
}

// NextNumber is that of a volume which is adopted before the spec has it: behind those that were adopted before it.
func (k *Kept) NextNumber(volume string) uint8 {
	last := uint8(0)
	for name, p := range k.Had {
		switch {
		case !p.Adopted:
		case name == volume:
			return p.Number
		default:
			last = max(last, p.Number)
		}
	}
	return last + 1
}

// removeRest removes what a volume had beside its files. What was set aside stays, and is told.
func removeRest(backing string) (left bool, err error) {
	es, err := os.ReadDir(backing)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for _, e := range es {
		if e.Name() == "divergent" {
			in, err := os.ReadDir(filepath.Join(backing, e.Name()))
			if left = err != nil || len(in) > 0; left {
				continue
			}
		}
		if err := os.RemoveAll(filepath.Join(backing, e.Name())); err != nil {
			return left, err
		}
	}
	if left {
		return true, nil
	}
	return false, os.Remove(backing)
}

// LetGo gives a mount point of ours back as an ordinary directory. One on which something is mounted, or that holds something, is none of ours now.
func LetGo(path string) error {
	es, err := os.ReadDir(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && len(es) > 0 {
		return nil
	}
	if err != nil {
		return err
	}
	return tree.Mutable(path)
}
