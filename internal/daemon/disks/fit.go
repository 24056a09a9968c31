package disks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
)

// roomForVolume is the least that a new volume needs for its journal and names.
const roomForVolume = 64 << 20

func because(what, remedy string) []spec.Problem { return []spec.Problem{{What: what, Remedy: remedy}} }

// PointFree wants an empty directory, or none, that nothing is mounted on. begins: the data of the service begin on this node, self.
func PointFree(sv *cluster.ServiceSpec, v *cluster.VolumeSpec, self string, begins bool) []spec.Problem {
	other := "choose another path"
	st, err := os.Lstat(v.Path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return because(err.Error(), "see to that file system, or "+other)
	case !st.IsDir():
		return because(v.Path+" is no directory", "move it away, or "+other)
	}
	up, err := os.Lstat(filepath.Dir(v.Path))
	if err != nil {
		return because(err.Error(), "see to that file system, or "+other)
	}
	if device(st) != device(up) {
		return because("something is mounted on "+v.Path, fmt.Sprintf("on %s: umount %s; or %s", self, v.Path, other))
	}
	es, err := os.ReadDir(v.Path)
	if err != nil {
		return because(err.Error(), "see to that file system, or "+other)
	}
	if len(es) == 0 {
		return nil
	}
	what := fmt.Sprintf("%s is not empty (%s, ...)", v.Path, es[0].Name())
	if !begins {
		return because(what, fmt.Sprintf("the data of %s begin on another node, from which this one gets them: move what is there away on %s, and apply again", sv.Name, self))
	}
	return because(what, fmt.Sprintf("to make it the volume with all that is in it, on %s: %s; then apply again. Or move it away, and the volume begins empty", self, adoptLine(sv.Name, v)))
}

// adoptLine is the command that makes the directory at a volume's path that volume.
func adoptLine(service string, v *cluster.VolumeSpec) string {
	line := fmt.Sprintf("hanode volume adopt %s/%s --from %s", service, v.Name, v.Path)
	if v.Backing != Besides(v.Path) {
		line += " --backing " + v.Backing
	}
	return line
}

// Besides is the backing directory of a volume whose spec names none.
func Besides(dir string) string {
	return filepath.Join(filepath.Dir(dir), ".hanode-"+filepath.Base(dir))
}

func device(fi os.FileInfo) uint64 {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Dev
	}
	return 0
}

// BackingFit wants a file system with room, extended attributes and file handles, and a directory that is not there, empty, or a volume's.
func BackingFit(backing string) []spec.Problem {
	const other = "name a directory on another disk with backing ="
	at := backing
	for {
		if _, err := os.Lstat(at); err == nil {
			break
		} else if !errors.Is(err, os.ErrNotExist) {
			return because(err.Error(), "see to that file system, or "+other)
		}
		up := filepath.Dir(at)
		if up == at {
			return because("no directory above "+backing+" is there", other)
		}
		at = up
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(at, &fs); err != nil {
		return because(fmt.Sprintf("statfs of %s: %v", at, err), "see to that file system, or "+other)
	}
	switch free := int64(fs.Bavail) * fs.Bsize; {
	case fs.Flags&unix.ST_RDONLY != 0:
		return because(fmt.Sprintf("the file system of %s is read-only", at), "mount it for writing, or "+other)
	case fs.Type == unix.FUSE_SUPER_MAGIC:
		return because(at+" lies within another volume or FUSE file system", "choose a directory on a local one with backing =")
	case free < roomForVolume:
		return because(fmt.Sprintf("the file system of %s has %d MiB free, and a volume needs %d MiB at least", at, free>>20, roomForVolume>>20), "make room there, or "+other)
	}
	if at == backing {
		if es, err := os.ReadDir(backing); err == nil && len(es) > 0 {
			if _, err := os.Lstat(filepath.Join(backing, "header")); err != nil {
				return because(backing+" holds something that is no volume of hanode", "move it away, or name another directory with backing =")
			}
			return nil
		}
	}
	if err := probeBacking(at); err != nil {
		return because(err.Error(), "name a directory on ext4, xfs, btrfs or tmpfs with backing =")
	}
	return nil
}

// probeBacking makes a volume's directories for a moment: it says what the file system lacks.
func probeBacking(at string) error {
	dir, err := os.MkdirTemp(at, ".hanode-probe-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := tree.Make(dir); err != nil {
		return err
	}
	t, err := tree.Open(dir, tree.Options{})
	if err != nil {
		return err
	}
	return t.Close()
}

// FirstBacking is where the journal and the state of a service's volumes are; "": it has none.
func FirstBacking(sv *cluster.ServiceSpec) string {
	if len(sv.Volumes) == 0 {
		return ""
	}
	return sv.Volumes[0].Backing
}

// Misfit finds volumes whose backing directory here is another's, or has another number: they were in the spec in another order, or beside others.
func Misfit(sv *cluster.ServiceSpec, data string) []spec.Problem {
	var out []spec.Problem
	for i, v := range sv.Volumes {
		err := journal.CheckHeader(disk.OS{}, v.Backing, journal.Header{Cluster: data, Service: sv.Name, Volume: v.Name, Number: uint8(i + 1)})
		if foreign := (*journal.Foreign)(nil); errors.As(err, &foreign) {
			remedy := fmt.Sprintf("put the volume blocks back as they were, all of them and in their order; or give this copy back first: hanode volume release %s/%s", sv.Name, v.Name)
			if h, err := journal.ReadHeader(disk.OS{}, v.Backing); err == nil && h.Cluster != data { // no order of this cluster reaches it
				remedy = fmt.Sprintf("mv %s %s.other; what it holds can be copied into the volume later, from its directory `tree`", v.Backing, v.Backing)
			}
			out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("volume %q", v.Name), What: err.Error(), Remedy: remedy})
		}
	}
	return out
}

// Misadopted finds volumes that were adopted here into another backing directory than the spec names: they would begin empty, beside their files.
func Misadopted(sv *cluster.ServiceSpec, k *Kept) []spec.Problem {
	var out []spec.Problem
	for _, v := range sv.Volumes {
		if had := k.Had[v.Name]; had.Adopted && had.Backing != v.Backing {
			out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("volume %q", v.Name), What: fmt.Sprintf("its files were adopted into %s, and it would begin empty in %s", had.Backing, v.Backing),
				Remedy: fmt.Sprintf("write  path = %q  and  backing = %q; or give them back first: hanode volume release %s/%s", had.Path, had.Backing, sv.Name, v.Name)})
		}
	}
	return out
}

// Unmakeable finds the volumes that a service would get and this node would not make: see mayMake. files is state.Service.Files before, begins says that their
// data would begin here.
func Unmakeable(sv *cluster.ServiceSpec, k *Kept, self string, files uint32, begins bool) []spec.Problem {
	if files%2 == 1 {
		return nil // it has them
	}
	var out []spec.Problem
	for i := range sv.Volumes {
		v := &sv.Volumes[i]
		if k.mayMake(sv.Volumes[i:i+1], files+1, begins) {
			continue
		}
		what := "the service had volumes before, and not on this node: it would begin with nothing, and the copies of other nodes would follow"
		if slices.Contains(k.Made, v.Backing) {
			what = fmt.Sprintf("%s had its files, and another file system is there now than the one that held them", v.Backing)
		}
		out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("volume %q", v.Name), What: what,
			Remedy: fmt.Sprintf("mount the disk that has them, or put a node that has them first; to begin anew, on %s: mkdir -p %s && hanode volume adopt %s/%s --from %s", self, v.Path, sv.Name, v.Name, v.Path)})
	}
	return out
}
