package specs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/disks"
)

// mountable says what keeps a volume from being mounted here, each cause with its own remedy. What is served here already stays so.
func (b *Orders) mountable(sv *cluster.ServiceSpec, v *cluster.VolumeSpec) []spec.Problem {
	if b.Cfg.Services.Serves(v) {
		return nil
	}
	_, begins := b.filesOf(sv, b.Self)
	return append(disks.PointFree(sv, v, b.Self, begins), disks.BackingFit(v.Backing)...)
}

// filesOf is what the log says of a service's volumes, also of one that was removed, and whether the data of new ones would begin on this node.
func (b *Orders) filesOf(sv *cluster.ServiceSpec, self string) (files uint32, begins bool) {
	begins = sv.Nodes[0] == self
	if d, err := b.DataOf(sv.Name); err == nil && len(d.Spec.Volumes) > 0 {
		begins = d.SelfIn && (!cluster.ChangesVolumes(&d.Spec, sv) || d.Active == "" || d.Active == self)
	} else if err == nil && d.Active != "" {
		begins = d.Active == self
	}
	_ = b.Member.On(func(c *decide.Core) {
		st := c.State()
		if s := st.ServiceByName(sv.Name); s != nil {
			files = s.Files
			return
		}
		for i := range st.Gone {
			if st.Gone[i].Name == sv.Name {
				files = st.Gone[i].Files
			}
		}
	})
	return files, begins
}

// unfit says which volumes of a spec this node could not serve because of what it has of the service.
func (b *Orders) unfit(next *cluster.Spec, self string) []spec.Problem {
	var out []spec.Problem
	for i := range next.Services {
		sv := &next.Services[i]
		if len(sv.Volumes) == 0 || !slices.Contains(sv.Nodes, self) {
			continue
		}
		data, err := b.Cfg.DataID(disks.FirstBacking(sv))
		if err != nil {
			return nil
		}
		out = append(out, disks.Misfit(sv, data)...)
		out = append(out, b.unfitLayouts(sv)...)
		k, err := disks.Read(filepath.Join(b.Dir.Path, "volumes", sv.Name+".json"))
		if err == nil || errors.Is(err, os.ErrNotExist) {
			files, begins := b.filesOf(sv, self)
			out = append(out, disks.Misadopted(sv, &k)...)
			out = append(out, b.unfitAdditions(sv, &k)...)
			out = append(out, disks.Unmakeable(sv, &k, self, files, begins)...)
		}
	}
	return out
}
