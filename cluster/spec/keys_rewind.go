package spec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
)

func rewindBlock() *Block {
	type (
		S = cluster.ServiceSpec
		R = cluster.RewindSpec
	)
	return &Block{
		Name: "rewind", Level: 5, Class: Live, Doc: "Keeps an archive of the service's volumes, with a restore point for every second with writes. Removing the block deletes the archive.",
		make: func(any) any { return new(R) },
		put:  func(parent any, _ string, v any) { parent.(*S).Rewind = v.(*R) },
		each: func(parent any, f func(any)) {
			if r := parent.(*S).Rewind; r != nil {
				f(r)
			}
		},
		Keys: []Key{
			{Name: "keep", Type: Duration, Default: 24 * time.Hour, Max: 31 * day, Class: Live,
				Doc:   "How long restore points are kept. Time during which the node is down does not count. With 0s, only the latest state is kept, for drills and backups.",
				Level: 5, Scope: PerBlock, field: at(func(r *R) any { return &r.Keep })},
			{Name: "max_size", Type: Size, Min: 1 << 20, Max: 1 << 50, Class: Live, Example: `"100GiB"`,
				Doc:   "Maximum disk space for overwritten and deleted data, in addition to one copy of the volumes. Above it, the oldest restore points expire early, except for bookmarks and the state before a mass deletion or rewrite. Defaults to a quarter of the file system.",
				Level: 5, Scope: PerBlock, field: at(func(r *R) any { return &r.MaxSize })},
			{Name: "min_free", Type: Size, Min: 1 << 20, Max: 1 << 50, Class: Live, Example: `"10GiB"`,
				Doc:   "Disk space that the archive leaves free. Below it, the oldest restore points are deleted if that frees enough, and otherwise recording pauses. Defaults to a tenth of the file system.",
				Level: 5, Scope: PerBlock, field: at(func(r *R) any { return &r.MinFree })},
			{Name: "nodes", Type: List, Class: Live, Example: `["b"]`, syntax: nameSyntax,
				Doc:   "Nodes that keep an archive. Defaults to all nodes with a replica, at both sites. Removing a node deletes its archive.",
				Level: 5, Scope: PerBlock, field: at(func(r *R) any { return &r.Nodes })},
			{Name: "dir", Type: String, Class: Live, Example: `"/srv/rewind/app"`, syntax: mountSyntax,
				Doc:   "Directory of the archive on each node. Defaults to the backing directory of the first volume, with `.rewind` appended. Changing it deletes the archive.",
				Level: 5, Scope: PerBlock, field: at(func(r *R) any { return &r.Dir })},
		},
	}
}

// rewind checks the rewind block of a service, and the hooks that need one.
func (d *decoder) rewind(s *cluster.Spec, sv *cluster.ServiceSpec) {
	switch {
	case sv.Rewind == nil:
		for _, h := range sv.Hooks {
			if h.At == cluster.BeforeMark || h.At == cluster.AfterMark {
				d.refer(sv, "/hook/"+h.Name+"/at", "the hook would never run, because bookmarks require a rewind block", "add rewind {}, or remove the hook")
			}
		}
	case sv.Replication != nil: // refused with an alternative by the replication block
	case len(sv.Volumes) == 0:
		d.refer(sv, "/rewind", "the service has no volume to archive", "add a volume, or remove the rewind block")
	case sv.Volumes[0].Backing != "":
		d.archiveNodes(sv)
		d.archiveDir(s, sv)
	}
}

func (d *decoder) archiveNodes(sv *cluster.ServiceSpec) {
	for i, name := range sv.Rewind.Nodes {
		m := d.member(name)
		remote := slices.ContainsFunc(sv.Remotes, func(r cluster.RemoteSpec) bool {
			return contains(r.Nodes, name) || len(r.Nodes) == 0 && (!d.knowsMembers || m != nil && m.Role == cluster.RoleGuest)
		})
		if !remote && !contains(sv.Nodes, name) && sv.Home == "" { // the home site has checked the list
			d.refer(sv, "/rewind/nodes/"+strconv.Itoa(i), name+" has no replica of the service, so it cannot keep an archive", "nodes of the service: "+strings.Join(sv.Nodes, ", "))
		}
	}
}

// archiveDir refuses a directory that overlaps with a volume or with another archive. hanode deletes what is in it.
func (d *decoder) archiveDir(s *cluster.Spec, sv *cluster.ServiceSpec) {
	dir := sv.RewindDir()
	clashes := func(other, what string) bool {
		if other == "" || !within(dir, other) && !within(other, dir) {
			return false
		}
		base := servicePath(sv) + "/rewind"
		d.add(d.position(base+"/dir", base, servicePath(sv)), serviceWhere(sv), fmt.Sprintf("the archive directory %s overlaps with %s (%s)", dir, other, what),
			"set dir in the rewind block to a separate directory")
		return true
	}
	earlier := true
	for i := range s.Services {
		o := &s.Services[i]
		earlier = earlier && o != sv
		if !meet(o.Nodes, sv.Nodes) {
			continue
		}
		for _, v := range o.Volumes {
			if name := o.Name + "/" + v.Name; clashes(v.Path, "path of volume "+name) || clashes(v.Backing, "backing of volume "+name) {
				return
			}
		}
		if earlier && clashes(o.RewindDir(), "archive of "+o.Name) {
			return
		}
	}
}
