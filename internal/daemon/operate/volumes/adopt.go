package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/selinux"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/server"
	"github.com/hanode/hanode/replication/tree"
)

// hasVolume refuses to adopt a directory as a volume that other nodes may have copies of already: they would not be copies of it. Its files can be copied into it.
func hasVolume(r *api.VolumeRequest, d *status.Data, path string) error {
	into := fmt.Sprintf("copy its files into the volume, which replicates them. On %s, run cp -a %s/. %s/", cmp.Or(d.Active, "the active node"), r.Dir, path)
	if filepath.Clean(r.Dir) == path {
		into = "use the directory on the active node, where it already is the volume"
	}
	if d.Stopped {
		into = fmt.Sprintf("run hanode service start %s, then %s", r.Service, into)
	}
	into += fmt.Sprintf(". If the service cannot start without the files, remove its volumes from the spec, run hanode volume release %s/%s --to DIR on each node, and adopt the directory then", r.Service, r.Volume)
	return commit.Refused("adoption of "+r.Dir+" refused", fmt.Sprintf("%s already has the volume %s. A directory can only be adopted before its volume is added to the spec", r.Service, r.Volume), into)
}

// mayProvide decides whether a directory may become a volume that is already in the spec. It returns the volumes that are still
// missing afterward.
func mayProvide(r *api.VolumeRequest, d *status.Data, k *disks.Kept, v *cluster.VolumeSpec) (missing []cluster.VolumeSpec, _ error) {
	what := "adoption of " + r.Dir + " refused"
	awaited := k.Awaited(d.Spec.Volumes, d.Files, d.SelfIn)
	at := slices.Index(cluster.VolumeNames(awaited), v.Name)
	switch plain, _ := image.PlainFile(r.Dir); { // the adoption reports a directory that cannot be read
	case d.Restored && len(d.InSync) == 0:
		return nil, commit.Refused(what, "no member has been chosen to start "+r.Service, "join "+d.Spec.Nodes[0]+", its first node, and run the command there")
	case d.Restored && !d.SelfIn:
		return nil, commit.Refused(what, fmt.Sprintf("%s starts from the data on %s", r.Service, d.InSync[0]), "unpack the files on "+d.InSync[0]+", and run the command there")
	case at < 0 && (d.Epoch > 0 || !d.Stopped || disks.Exists(v.Backing)):
		return nil, hasVolume(r, d, v.Path)
	case v.Image() && plain != "":
		return nil, commit.Refused(what, "the volume has the image layout, and plain files cannot be converted to an image in place",
			"move the files elsewhere, adopt the empty directory, start the service, and copy the files into the volume")
	case at < 0:
		return nil, nil
	}
	for _, other := range d.Spec.Volumes {
		if disks.Exists(other.Backing) && !k.Had[other.Name].Adopted {
			return nil, commit.Refused(what, fmt.Sprintf("%s/%s still has its replica from before the restore, which does not match files from a backup", r.Service, other.Name),
				fmt.Sprintf("mount the disk that has %s. If it is lost, run mv %s %[2]s.old, and restore all volumes from the same backup", v.Backing, other.Backing))
		}
	}
	return slices.Delete(awaited, at, at+1), nil
}

// replicatedDatabaseAt returns the service with a replication block whose data directory overlaps with a directory on a node, or nil.
func replicatedDatabaseAt(spec *cluster.Spec, node, dir string) *cluster.ServiceSpec {
	for i := 0; spec != nil && i < len(spec.Services); i++ {
		if s := &spec.Services[i]; s.Replication != nil && slices.Contains(s.Nodes, node) {
			data, dir := realPath(s.Replication.DataDirectory)+"/", realPath(dir)+"/"
			if strings.HasPrefix(data, dir) || strings.HasPrefix(dir, data) {
				return s
			}
		}
	}
	return nil
}

// adopt makes an existing directory the backing of a volume that is about to be in the spec: by a rename, nothing is copied.
func (b *Handlers) adopt(ctx context.Context, r api.VolumeRequest) (*api.VolumeAnswer, error) {
	if r.Dir == "" || r.Volume == "" {
		return nil, api.Errorf(api.CodeUsage, "adopt requires SERVICE/VOLUME and --from DIR, the directory that becomes the volume and its mount point")
	}
	if !filepath.IsAbs(r.Dir) || r.Backing != "" && !filepath.IsAbs(r.Backing) {
		return nil, api.Errorf(api.CodeUsage, "adopt requires absolute paths")
	}
	if err := b.checkOutside("adoption of "+r.Dir+" refused", r.Dir); err != nil {
		return nil, err
	}
	r.Dir = filepath.Clean(r.Dir)
	if db := replicatedDatabaseAt(b.Cluster.Snapshot().State().Compiled(), b.Self, r.Dir); db != nil {
		return nil, commit.Refused("adoption of "+r.Dir+" refused", "service "+db.Name+" replicates "+db.Replication.DataDirectory+" itself, so its commits would keep waiting for a standby",
			"remove its replication block, reduce nodes to the primary, and apply that first. In PostgreSQL, also drop the slots hanode_nodeN")
	}
	backing := cmp.Or(r.Backing, disks.Besides(r.Dir))
	file := filepath.Join(b.StateDir, "volumes", r.Service+".json")
	k, err := disks.Read(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	number, joins := k.NextNumber(r.Volume), false
	var next []string // for a volume that is already in the spec
	if d, err := b.dataOf(r.Service); err == nil {
		if i := slices.IndexFunc(d.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Name == r.Volume }); i >= 0 {
			v := &d.Spec.Volumes[i]
			missing, err := mayProvide(&r, &d, &k, v)
			if err != nil {
				return nil, err
			}
			for i := range missing {
				next = append(next, disks.AdoptLine(r.Service, &missing[i]))
			}
			next = append(next, "hanode service start "+r.Service)
			number, backing = uint8(i+1), v.Backing
		} else if len(d.Spec.Volumes) > 0 {
			number, joins = uint8(min(len(d.Spec.Volumes)+1, 255)), true // the volume server corrects it
		}
	}
	if had, ok := k.Had[r.Volume]; ok && disks.Exists(had.Backing) && !(had.Adopted && had.Backing == backing) {
		return nil, commit.Refused("adoption of "+r.Dir+" refused", fmt.Sprintf("%s still has the volume %s/%s in %s", b.Self, r.Service, r.Volume, had.Backing),
			fmt.Sprintf("run hanode volume release %s/%s --to %s.old, which keeps its files in that directory, and repeat this command", r.Service, r.Volume, had.Path))
	}
	first := ""
	if d, err := status.DataOf(b.Cluster.Snapshot(), r.Service); joins && err == nil {
		first = disks.FirstBacking(&d.Spec)
		if len(d.Spec.Remotes) > 0 {
			return nil, commit.Refused("adoption of "+r.Dir+" refused", r.Service+" has a second site, whose replication lag would not account for the adopted files",
				"rename the directory, add an empty volume, and copy the files into it")
		}
	}
	id, err := b.DataID(first)
	if err != nil {
		return nil, err
	}
	h := journal.Header{Cluster: id, Service: r.Service, Volume: r.Volume, Number: number}
	out := &api.VolumeAnswer{Action: r.Action, Service: r.Service, Plan: r.Plan}
	var rep tree.AdoptReport
	boot, _ := boottime.BootID()
	adopt := func() error {
		rep, err = tree.Adopt(tree.Adoption{From: r.Dir, Backing: backing, Plan: r.Plan, Header: func(dir string) error {
			if number == 1 {
				if err := journal.StoreState(disk.OS{}, dir, journal.State{Cluster: id, Clean: true, Whole: true, Boot: boot}); err != nil {
					return err
				}
			}
			// A volume server may start as soon as the header exists, and then updates the record itself.
			if err := noteAdoption(file, r.Volume, disks.Place{Path: r.Dir, Backing: backing, Number: number, Adopted: true}); err != nil {
				return err
			}
			return journal.WriteHeader(disk.OS{}, dir, h)
		}})
		if err != nil {
			return commit.Refused("adoption of "+r.Dir+" refused", err.Error(), "fix the cause and run the command again")
		}
		return nil
	}
	if r.Plan {
		err = adopt()
	} else {
		err = b.ordered(ctx, &r, fmt.Sprintf("%s on %s becomes the volume %s/%s", r.Dir, b.Self, r.Service, r.Volume), out, adopt)
	}
	if err != nil {
		return nil, err
	}
	out.Text = append(out.Text, fmt.Sprintf("%s (%s) becomes %s/tree; no data is copied", r.Dir, contents(int64(rep.Files), int64(rep.Dirs)), backing))
	for _, l := range rep.Leaving {
		out.Text = append(out.Text, fmt.Sprintf("the symbolic link %s points to %s, which is outside the volume and is not replicated", l.Path, l.Target))
		if l.Block != "" {
			out.Text = append(out.Text, l.Block)
		}
	}
	if out.Next = next; next != nil {
		return out, nil
	}
	node := b.Self
	if joins {
		node = ""
	}
	out.Next = append(out.Next, adoptionSteps(r.Service, r.Volume, r.Dir, backing, node)...)
	return out, nil
}

// adopting serializes the updates of a service's record by adoptions.
var adopting sync.Mutex

// noteAdoption records an adopted volume, so that it can be released and the next one gets the next number.
func noteAdoption(file, volume string, at disks.Place) error {
	adopting.Lock()
	defer adopting.Unlock()
	k, err := disks.Read(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if k.Had == nil {
		k.Had = map[string]disks.Place{}
	}
	k.Had[volume] = at
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), disks.Write(file, k))
}

func contents(files, dirs int64) string {
	if dirs == 1 {
		return api.Counted(files, "file") + ", 1 directory"
	}
	return fmt.Sprintf("%s, %d directories", api.Counted(files, "file"), dirs)
}

// adoptionSteps says how to add an adopted volume to the spec. HCL allows only one key in a block on one line.
func adoptionSteps(service, name, path, backing, node string) []string {
	rest := fmt.Sprintf("to service %q, list %s first in its nodes, and run hanode apply", service, node)
	if node == "" { // the service has volumes already
		rest = fmt.Sprintf("to service %q and run hanode apply", service)
	}
	if backing == disks.Besides(path) {
		return []string{fmt.Sprintf("add  volume %q { path = %q }  %s", name, path, rest)}
	}
	return []string{"add this block " + rest + ":", fmt.Sprintf("  volume %q {", name), fmt.Sprintf("    path    = %q", path), fmt.Sprintf("    backing = %q", backing), "  }"}
}

// releaseVolume gives the files of a volume that is in no spec any more back as a plain directory, where they were mounted or elsewhere on that disk.
func (b *Handlers) releaseVolume(ctx context.Context, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error) {
	if r.Volume == "" {
		return nil, api.Errorf(api.CodeUsage, "release requires SERVICE/VOLUME")
	}
	name, self := r.Service+"/"+r.Volume, b.Self
	what := "release of " + name + " on " + self + " refused"
	d, err := status.DataOf(b.Cluster.Snapshot(), r.Service)
	if err == nil && slices.Contains(cluster.VolumeNames(d.Spec.Volumes), r.Volume) {
		return nil, commit.Refused(what, "the spec still has this volume", "remove its volume block from the spec, run hanode apply, and run the command again")
	}
	served := ""
	if err == nil && len(d.Spec.Volumes) > 0 && slices.Contains(d.Spec.Nodes, self) {
		served = d.Spec.Volumes[0].Name
	}
	file := filepath.Join(b.StateDir, "volumes", r.Service+".json")
	k, err := disks.Read(file)
	if err != nil {
		k = disks.Kept{}
	}
	if why, do := k.WhyNotRelease(r.Service, r.Volume, self); why != "" {
		return nil, commit.Refused(what, why, do)
	}
	at := k.Had[r.Volume]
	to := at.GoesTo(r.Dir)
	if err := b.checkOutside(what, to); err != nil {
		return nil, err
	}
	out := &api.VolumeAnswer{Action: r.Action, Service: r.Service, Plan: r.Plan}
	out.Text = append(out.Text, fmt.Sprintf("the files of %s on %s become the plain directory %s; no data is copied, and other nodes keep their replicas", name, self, to))
	if current := inventory.CurrentReplicas(b.Cluster.Snapshot().State(), self, r.Service, at); len(current) == 0 {
		out.Text = append(out.Text, "warning: it is unknown whether this replica has every acknowledged write. Use the files of the node that last ran "+r.Service+
			" with this volume, and compare the replicas before you delete any")
	} else if !slices.Contains(current, self) {
		out.Text = append(out.Text, fmt.Sprintf("warning: this replica may be missing acknowledged writes, because %s was not in sync when %s was removed. Use the files on %s instead",
			self, r.Service, strings.Join(current, " or ")))
	}
	if at.Removed && served != "" { // otherwise finish examines it
		data, _ := b.DataID(at.Backing) // without it, no state is found
		warnIfDistrusted(out, server.WhyDistrusted(ctx, data, disks.FirstBacking(&d.Spec), []cluster.VolumeSpec{{Name: r.Volume, Backing: at.Backing}}))
	}
	if r.Plan {
		return out, nil
	}
	left := false
	err = b.ordered(ctx, &r, out.Text[0], out, func() (err error) {
		left, err = b.giveBack(ctx, file, served, &r, at, out, p)
		return err
	})
	if e := (*api.Error)(nil); errors.As(err, &e) {
		return nil, err
	}
	if _, soon := commit.Passes(err); soon {
		return nil, commit.Refused(what, err.Error(), "run the command again when the volume server has exited")
	}
	if err != nil {
		return nil, commit.Refused(what, err.Error(), "fix the cause and run the command again")
	}
	if left {
		out.Text = append(out.Text, "the divergent writes of this replica remain in "+filepath.Join(at.Backing, "divergent"))
	}
	if selinux.Enabled() {
		out.Text = append(out.Text, "the files still have the SELinux labels of the backing directory, so relabel them on "+self+" before a confined program uses them")
		out.Next = append(out.Next, "restorecon -R "+to)
	}
	out.Next = append(out.Next, "ls "+to)
	file = filepath.Join(to, image.FileName)
	if _, err := os.Lstat(file); err == nil {
		out.Text = append(out.Text, fmt.Sprintf("the volume had the image layout, so its files are in the directory %s inside %s", image.RootName, file))
		out.Next = append(out.Next, "mount -o loop "+file+" /mnt")
	}
	return out, nil
}

// serverEnds bounds the wait for a volume server, which makes everything durable before it ends.
const serverEnds = 30 * time.Second

// giveBack waits for the end of the server that had the volume: an apply that takes the volume out does not. served is the first
// volume of the service that this node still serves, if there is one.
func (b *Handlers) giveBack(ctx context.Context, file, served string, r *api.VolumeRequest, at disks.Place, out *api.VolumeAnswer, p api.Progress) (left bool, err error) {
	to := at.GoesTo(r.Dir)
	return commit.Persist(ctx, p, func() (bool, error) {
		left, err := disks.GiveBack(file, r.Volume, to, func(had map[string]disks.Place) error {
			if had[served].Number == 1 { // it has the journal of all these volumes
				return unix.EWOULDBLOCK // the next volume server applies the journal, and marks the volume as removed
			}
			data, err := b.DataID(at.Backing)
			if err == nil {
				err = b.finish(ctx, data, r.Service, had, out)
			}
			if err == nil || errors.Is(err, unix.EWOULDBLOCK) {
				return err
			}
			return commit.Refused("release of "+r.Service+"/"+r.Volume+" on "+b.Self+" refused", err.Error(),
				"add the volume to the spec again, wait until this replica is in sync, stop the service, and then remove the volume. "+
					"If no replica is intact, adopt a backup under a new service name")
		})
		if errors.Is(err, unix.EWOULDBLOCK) || to == at.Path && errors.Is(err, unix.EBUSY) { // what is mounted elsewhere is not the volume
			err = commit.Passing(err, "the volume server to exit", serverEnds)
		}
		return left, err
	})
}

// finish brings the files to where the journal of their service ends. After the first volume of a service was given back there is no journal any more, nor a need.
func (b *Handlers) finish(ctx context.Context, data, service string, had map[string]disks.Place, out *api.VolumeAnswer) error {
	all, err := disks.InPlaces(had)
	if err != nil || all[0].Name == "" {
		return err
	}
	boot, err := boottime.BootID()
	if err != nil {
		return err
	}
	if err := server.Finish(ctx, data, service, boot, all, b.Log); err != nil {
		return err
	}
	warnIfDistrusted(out, server.WhyDistrusted(ctx, data, all[0].Backing, all))
	return nil
}

func warnIfDistrusted(out *api.VolumeAnswer, why string) {
	if why != "" {
		out.Text = append(out.Text, "warning: this replica may not have what the service wrote, because "+why+". Compare it with another node's before you use it")
	}
}
