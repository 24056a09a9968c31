package preflight

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/status"
)

// mountable says what keeps a volume from being mounted here, each cause with its own remedy. What is served here already stays so.
func (b *Checker) mountable(sv *cluster.ServiceSpec, v *cluster.VolumeSpec) []spec.Problem {
	if b.Local.Serves(v) {
		return nil
	}
	_, begins := b.filesOf(sv, b.Self)
	return append(disks.PointFree(sv, v, b.Self, begins), disks.BackingFit(v.Backing)...)
}

// filesOf is what the log says of a service's volumes, also of one that was removed, and whether the data of new ones would begin on this node.
func (b *Checker) filesOf(sv *cluster.ServiceSpec, self string) (files uint32, begins bool) {
	begins = sv.Nodes[0] == self
	if d, err := status.DataOf(b.Cluster.Snapshot(), sv.Name); err == nil && len(d.Spec.Volumes) > 0 {
		begins = d.SelfIn && (!cluster.ChangesVolumes(&d.Spec, sv) || d.Active == "" || d.Active == self)
	} else if err == nil && d.Active != "" {
		begins = d.Active == self
	}
	st := b.Cluster.Snapshot().State()
	if s := st.ServiceByName(sv.Name); s != nil {
		return s.Files, begins
	}
	for i := range st.Gone {
		if st.Gone[i].Name == sv.Name {
			files = st.Gone[i].Files
		}
	}
	return files, begins
}

// unfit says which volumes of a spec this node could not serve because of what it has of the service.
func (b *Checker) unfit(next *cluster.Spec, self string) []spec.Problem {
	var out []spec.Problem
	for i := range next.Services {
		sv := &next.Services[i]
		if !slices.Contains(sv.Nodes, self) {
			continue
		}
		out = append(out, disks.Unreleased(b.StateDir, sv, self)...)
		if len(sv.Volumes) == 0 {
			continue
		}
		data, err := b.DataID(disks.FirstBacking(sv))
		if err != nil {
			return nil
		}
		out = append(out, disks.Misfit(sv, data)...)
		out = append(out, b.unfitLayouts(sv)...)
		k, err := disks.Read(filepath.Join(b.StateDir, "volumes", sv.Name+".json"))
		if err == nil || errors.Is(err, os.ErrNotExist) {
			files, begins := b.filesOf(sv, self)
			out = append(out, disks.Misadopted(sv, &k)...)
			now, _ := status.DataOf(b.Cluster.Snapshot(), sv.Name) // a new service has no volumes
			out = append(out, disks.Relocated(sv, &k, cluster.VolumeNames(now.Spec.Volumes))...)
			out = append(out, b.unfitAdditions(sv, &k)...)
			out = append(out, disks.Unmakeable(sv, &k, self, files, begins)...)
		}
	}
	return out
}

// unfitAdditions finds the added volumes whose files on this node would be lost or not be protected.
func (b *Checker) unfitAdditions(is *cluster.ServiceSpec, k *disks.Kept) (out []spec.Problem) {
	st := b.Cluster.Snapshot().State()
	was := st.Compiled().Service(is.Name)
	first, active := st.FirstReplica(is)
	joins := cluster.ChangesVolumes(was, is) // the service has volumes already
	for _, v := range NewVolumes(was, is) {
		_, err := os.Lstat(filepath.Join(v.Backing, "header"))
		had, missing := k.Had[v.Name], errors.Is(err, os.ErrNotExist)
		p := spec.Problem{Service: is.Name, Where: fmt.Sprintf("volume %q", v.Name)}
		noRelease, _ := k.WhyNotRelease(is.Name, v.Name, b.Self)
		switch {
		case joins && missing && had.Backing == v.Backing && had.Disk != "" && had.Disk != disks.DiskAt(v.Backing):
			p.What = v.Backing + " contained its files, but a different file system is mounted there now"
			p.Remedy = "mount the disk that has the files, or choose another name for the volume"
		case missing:
			continue
		case had.Adopted && first != b.Self, had.Latest && first != b.Self:
			p.What = fmt.Sprintf("its files were adopted on %s, but the volume would start with the files of %s", b.Self, first)
			if had.Latest {
				p.What = fmt.Sprintf("%s has its latest files from before it was removed, but the volume would start with the files of %s, which would overwrite them", b.Self, first)
			}
			p.Remedy = fmt.Sprintf("run hanode volume release %s/%s --to DIR on %s to keep them as a plain directory", is.Name, v.Name, b.Self)
			if noRelease != "" {
				p.Remedy = "choose another name for the volume, because " + noRelease
			} else if !joins || len(is.Remotes) == 0 {
				p.Remedy = StartOn(st, is.Name, b.Self, active) + ", or " + p.Remedy
			}
		case joins && first == b.Self && len(is.Remotes) > 0:
			p.What = "it would start with existing files, which the replication lag of the second site does not account for"
			p.Remedy = addWithoutRemote(st, is, b.Self)
			if noRelease == "" { // a restored node has no record of the volume
				p.Remedy = fmt.Sprintf("run hanode volume release %s/%s --to DIR on %s and on every other node that had the volume, "+
					"add the volume empty, and copy the files into it from the DIR of the node that last served it. Or %s", is.Name, v.Name, b.Self, p.Remedy)
			}
		default:
			continue
		}
		out = append(out, p)
	}
	return out
}

// addWithoutRemote is the remedy that adds a volume with this site's files while the service has no second site.
func addWithoutRemote(st *state.State, sv *cluster.ServiceSpec, self string) string {
	steps := "remove the remote block"
	v := st.ServiceByName(sv.Name)
	if v != nil && sv.Home != "" && sv.Home == v.Lock.Ticket.Other {
		steps += " and list only nodes of the site of " + self
	}
	steps += ", add the volume, and add the other site again, each with its own apply"
	if v != nil && v.Lock.Ticket.Elsewhere() { // only the owner can change the service
		return fmt.Sprintf("move %s to the site of %s with hanode site switchover %[1]s, and there %[3]s", sv.Name, self, steps)
	}
	return steps
}

// StartOn is the remedy that makes the added volumes of a service start from the files on a node. For active, see state.State.FirstReplica.
func StartOn(st *state.State, service, node string, active bool) string {
	switch {
	case !active:
		return fmt.Sprintf("list %s first in the nodes of %s", node, service)
	case st.ServiceByName(service).Stopped:
		return fmt.Sprintf("run hanode service start %s and hanode switchover %[1]s --to %s first", service, node)
	}
	return fmt.Sprintf("run hanode switchover %s --to %s first", service, node)
}

// unfitLayouts finds the new or changed volumes whose layout or size does not fit this node.
func (b *Checker) unfitLayouts(sv *cluster.ServiceSpec) (out []spec.Problem) {
	var current *cluster.ServiceSpec
	if d, err := status.DataOf(b.Cluster.Snapshot(), sv.Name); err == nil {
		current = &d.Spec
	}
	for i := range sv.Volumes {
		v := &sv.Volumes[i]
		for _, p := range disks.LayoutFit(sv.Name, VolumeOf(current, v.Name), v) {
			p.Service, p.Where = sv.Name, fmt.Sprintf("volume %q", v.Name)
			out = append(out, p)
		}
	}
	return out
}

// VolumeOf returns the volume of that name, or nil. The service may be nil.
func VolumeOf(sv *cluster.ServiceSpec, name string) *cluster.VolumeSpec {
	if sv == nil {
		return nil
	}
	if i := slices.Index(cluster.VolumeNames(sv.Volumes), name); i >= 0 {
		return &sv.Volumes[i]
	}
	return nil
}
