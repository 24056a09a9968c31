package volumes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/status"
)

// This file keeps a command that names one volume from changing another one.

// checkScope refuses a request for one volume that could only be carried out for all of them.
func (b *Handlers) checkScope(ctx context.Context, r *api.VolumeRequest, d *status.Data) error {
	if r.Volume == "" {
		return nil
	}
	what := fmt.Sprintf("volume %s of %s/%s refused", strings.ReplaceAll(r.Action, "-", " "), r.Service, r.Volume)
	switch r.Action {
	case api.VolumeResync, api.VolumeReplace:
		// Released versions require a volume's name. Without --discard, the loss rule proves that no volume loses anything.
		if len(d.Spec.Volumes) == 1 || !slices.Contains(r.Discard, r.Service) {
			return nil
		}
		command := "hanode volume " + r.Action + " " + r.Service
		if r.Node != "" {
			command += " --node " + r.Node
		}
		return commit.Refused(what, fmt.Sprintf("the command would discard data in all volumes of %s (%s), because they share one journal and one replication stream",
			r.Service, strings.Join(cluster.VolumeNames(d.Spec.Volumes), ", ")), "to apply it to all of them, run "+command+" --discard "+r.Service)
	case api.VolumeDiscard:
		if r.Node == "" || r.Node == d.Self {
			return nil
		}
		// A node of an older version reports no volumes for a set, and would delete all of it.
		ask := func(ctx context.Context, q api.VolumeRequest) (*api.VolumeAnswer, error) {
			a, err := b.orderAt(ctx, q, nil)
			if err == nil {
				a.Sets = slices.DeleteFunc(a.Sets, func(s api.AsideSet) bool { return s.Set != r.Set || len(s.Volumes) > 0 })
			}
			return a, err
		}
		old, err := api.CollectSets(ctx, api.VolumeRequest{Order: r.Order, Action: api.VolumeDivergent, Service: r.Service, Node: r.Node}, 0, ask)
		if err != nil || len(old.Sets) == 0 {
			return err
		}
		if slices.ContainsFunc(old.Sets[0].Files, func(f api.AsideFile) bool { return f.Volume != r.Volume }) {
			return commit.Refused(what, "the set also contains writes to other volumes, and "+r.Node+" runs an older version that would delete those too",
				fmt.Sprintf("upgrade %s, or recover what you need from all volumes and then run %s", r.Node,
					api.OpVolume.Command(api.VolumeRequest{Action: api.VolumeDiscard, Service: r.Service, Set: r.Set})))
		}
	}
	return nil
}

// checkOutside refuses a directory that contains, or is inside, a backing directory or an archive on this node.
func (b *Handlers) checkOutside(what, dir string) error {
	spec := b.Cluster.Snapshot().State().Compiled()
	if spec == nil {
		return nil
	}
	dir = strings.TrimSuffix(realPath(dir), "/") + "/"
	contains := func(other string) bool { return other != "" && strings.HasPrefix(realPath(other), dir) }
	if inDataDirectory(spec, b.Self, dir) || slices.ContainsFunc(spec.Services, func(s cluster.ServiceSpec) bool {
		return slices.Contains(s.Nodes, b.Self) &&
			(contains(s.RewindDir()) || slices.ContainsFunc(s.Volumes, func(v cluster.VolumeSpec) bool { return contains(v.Backing) }))
	}) {
		return commit.Refused(what, dir+" overlaps with the backing directory or the archive of a volume", "choose another directory")
	}
	return nil
}

// volumeList names volumes as the commands do.
func volumeList(service string, volumes []string) string {
	return service + "/" + strings.Join(volumes, ", "+service+"/")
}

// nextForVolumes returns the commands that show what a set has for some volumes.
func nextForVolumes(sv *cluster.ServiceSpec, volumes []string, set string) (next []string) {
	for _, name := range volumes {
		command := fmt.Sprintf("hanode volume divergent diff %s %s", sv.Name, set)
		if slices.Contains(cluster.VolumeNames(sv.Volumes), name) && !isImage(sv, name) {
			command = setCommand("merge", sv.Name, name, set) + " --plan"
		}
		next = append(next, command)
	}
	return slices.Compact(next)
}
