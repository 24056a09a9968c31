package platform

import (
	"context"
	"slices"
	"strconv"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// Gap is a feature that a service uses, and that is missing or limited on this machine.
type Gap struct {
	Where string // the block of the spec
	api.Feature
}

// need is a feature, with the block of a service that uses it.
type need struct {
	where string
	probe func() api.Feature
}

// Obstacles returns the features without which a service cannot run here. It is cheap enough to repeat every few seconds.
func Obstacles(ctx context.Context, sv *cluster.ServiceSpec) []Gap {
	var needs []need
	if len(sv.Volumes) > 0 {
		needs = append(needs, need{block("volume", sv.Volumes[0].Name), fuse})
	}
	if at := slices.IndexFunc(sv.Volumes, cluster.VolumeSpec.Image); at >= 0 {
		needs = append(needs, need{block("volume", sv.Volumes[at].Name), images})
	}
	if at := slices.IndexFunc(sv.Processes, func(p cluster.ProcessSpec) bool { return p.Systemd != "" }); at >= 0 {
		needs = append(needs, need{block("process", sv.Processes[at].Name), func() api.Feature { return systemd(ctx) }})
	}
	return gaps(needs)
}

// Limits returns the features with which a service runs here under weaker guarantees or at a higher
// cost. noCgroups is the NoCgroups of the daemon's cgroup.Report.
func Limits(sv *cluster.ServiceSpec, noCgroups string) []Gap {
	var needs []need
	if len(sv.Volumes) > 0 {
		needs = append(needs, need{block("volume", sv.Volumes[0].Name), mappings})
	}
	if at := slices.IndexFunc(sv.Volumes, cluster.VolumeSpec.Image); at >= 0 {
		needs = append(needs, need{block("volume", sv.Volumes[at].Name), imagePrivileges})
	}
	if len(sv.Memories) > 0 {
		needs = append(needs, need{block("memory", sv.Memories[0].Name), tracking})
	}
	if len(sv.Processes) > 0 && noCgroups != "" {
		needs = append(needs, need{block("process", sv.Processes[0].Name), func() api.Feature { return NoCgroups(noCgroups) }})
	}
	return gaps(needs)
}

func block(kind, name string) string { return kind + " " + strconv.Quote(name) }

func gaps(needs []need) (out []Gap) {
	for _, n := range needs {
		if f := n.probe(); f.State == api.FeatureMissing || f.State == api.FeatureLimited {
			out = append(out, Gap{n.where, f})
		}
	}
	return out
}
