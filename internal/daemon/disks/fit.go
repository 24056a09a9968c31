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
	"github.com/hanode/hanode/internal/base/human"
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
		return because(err.Error(), "check that file system, or "+other)
	case !st.IsDir():
		return because(v.Path+" is not a directory", "move it elsewhere, or "+other)
	}
	up, err := os.Lstat(filepath.Dir(v.Path))
	if err != nil {
		return because(err.Error(), "check that file system, or "+other)
	}
	if device(st) != device(up) {
		return because("a file system is already mounted on "+v.Path, fmt.Sprintf("on %s, run umount %s, or %s", self, v.Path, other))
	}
	es, err := os.ReadDir(v.Path)
	if err != nil {
		return because(err.Error(), "check that file system, or "+other)
	}
	if len(es) == 0 {
		return nil
	}
	what := fmt.Sprintf("%s is not empty (%s, ...)", v.Path, es[0].Name())
	if !begins {
		return because(what, fmt.Sprintf("this node receives the initial data of %s from another node: move the files out of the directory on %s, and apply the spec again", sv.Name, self))
	}
	if v.Image() {
		old := v.Path + ".old"
		return because(what, fmt.Sprintf("a volume with the image layout starts empty. On %s, run mv -T %s %s, and apply the spec again. "+
			"To keep the files, run cp -a %[3]s/. %[2]s/ there when the service is active", self, v.Path, old))
	}
	return because(what, fmt.Sprintf("to keep these files in the volume, run this on %s: %s; then apply the spec again. To start with an empty volume, move the files elsewhere", self, AdoptLine(sv.Name, v)))
}

// AdoptLine is the command that makes the directory at a volume's path that volume.
func AdoptLine(service string, v *cluster.VolumeSpec) string {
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
	const other = "set backing to a directory on another disk"
	at := backing
	for {
		if _, err := os.Lstat(at); err == nil {
			break
		} else if !errors.Is(err, os.ErrNotExist) {
			return because(err.Error(), "check that file system, or "+other)
		}
		up := filepath.Dir(at)
		if up == at {
			return because("no parent directory of "+backing+" exists", other)
		}
		at = up
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(at, &fs); err != nil {
		return because(fmt.Sprintf("statfs %s: %v", at, err), "check that file system, or "+other)
	}
	switch free := int64(fs.Bavail) * fs.Bsize; {
	case fs.Flags&unix.ST_RDONLY != 0 && tree.ReadOnly(at):
		return because(fmt.Sprintf("the file system of %s is read-only", at), "remount it read-write, or "+other)
	case fs.Type == unix.FUSE_SUPER_MAGIC:
		return because(at+" is inside another volume or FUSE file system", "set backing to a directory on a local file system")
	case free < roomForVolume:
		return because(fmt.Sprintf("the file system of %s has %s free, but a volume needs at least %s", at, human.Bytes(free), human.Bytes(roomForVolume)), "free up space there, or "+other)
	}
	if at == backing {
		if es, err := os.ReadDir(backing); err == nil && len(es) > 0 {
			if _, err := os.Lstat(filepath.Join(backing, "header")); err != nil {
				return because(backing+" is not empty and does not contain a hanode volume", "move it elsewhere, or set backing to another directory")
			}
			return nil
		}
	}
	if err := probeBacking(at); err != nil {
		return because(err.Error(), "set backing to a directory on ext4, xfs, btrfs or tmpfs")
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
	st, _ := journal.LoadState(disk.OS{}, FirstBacking(sv), data) // without a state, no volume is renumbered
	for i, v := range sv.Volumes {
		want := journal.Header{Cluster: data, Service: sv.Name, Volume: v.Name, Number: uint8(i + 1)}
		have, err := journal.ReadHeader(disk.OS{}, v.Backing)
		if err != nil || have == want || len(st.Volumes) > 0 && want.Renumbers(have) {
			continue
		}
		p := spec.Problem{Service: sv.Name, Where: fmt.Sprintf("volume %q", v.Name), What: fmt.Sprintf("%s contains %v", v.Backing, have)}
		switch name := have.Service + "/" + have.Volume; {
		case have.Cluster != data: // no command of this cluster reaches it
			p.Remedy = fmt.Sprintf("run mv %s %s.other; you can later copy the files from its `tree` directory into the volume", v.Backing, v.Backing)
		case have.Service == sv.Name && have.Volume == v.Name:
			p.Remedy = fmt.Sprintf("restore all volume blocks in their original order, with this one at position %d, or release this replica first: hanode volume release %s", have.Number, name)
		default:
			p.Remedy = fmt.Sprintf("keep the name %s, or choose another path. To rename the volume, first apply a spec that has neither name, and run hanode volume release %[1]s on each node. "+
				"Then run this on the node that was last active: %s", name, AdoptLine(sv.Name, &v))
		}
		out = append(out, p)
	}
	return out
}

// Relocated finds the volumes that return to the spec with another backing directory, and would start empty next to their files.
// current names the volumes that the service has now.
func Relocated(sv *cluster.ServiceSpec, k *Kept, current []string) (out []spec.Problem) {
	for _, v := range sv.Volumes {
		if had, ok := k.Had[v.Name]; ok && !had.Adopted && !slices.Contains(current, v.Name) && Exists(had.Backing) && !Exists(v.Backing) {
			out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("volume %q", v.Name),
				What:   fmt.Sprintf("its files are in %s, but this spec would create an empty volume in %s", had.Backing, v.Backing),
				Remedy: fmt.Sprintf("set backing = %q to keep using them. To start with an empty volume, first run hanode volume release %s/%s on that node", had.Backing, sv.Name, v.Name)})
		}
	}
	return out
}

// Misadopted finds volumes that were adopted here into another backing directory than the spec names: they would begin empty, beside their files.
func Misadopted(sv *cluster.ServiceSpec, k *Kept) []spec.Problem {
	var out []spec.Problem
	for _, v := range sv.Volumes {
		if had := k.Had[v.Name]; had.Adopted && had.Backing != v.Backing {
			out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("volume %q", v.Name), What: fmt.Sprintf("its files were adopted into %s, but this spec would create an empty volume in %s", had.Backing, v.Backing),
				Remedy: fmt.Sprintf("set path = %q and backing = %q, or release the volume first: hanode volume release %s/%s", had.Path, had.Backing, sv.Name, v.Name)})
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
		what := "the service had volumes before, but not on this node: it would start with an empty volume, which would overwrite the replicas on the other nodes"
		if slices.Contains(k.Made, v.Backing) {
			what = fmt.Sprintf("%s contained its files, but a different file system is mounted there now", v.Backing)
		}
		out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("volume %q", v.Name), What: what,
			Remedy: fmt.Sprintf("mount the disk that has the files, or list a node that has them first; to start with an empty volume, run this on %s: mkdir -p %s && hanode volume adopt %s/%s --from %s", self, v.Path, sv.Name, v.Name, v.Path)})
	}
	return out
}
