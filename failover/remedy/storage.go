package remedy

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
)

func testsStorage(k *cluster.CheckSpec) bool { return k.Kind == "disk" || k.Kind == "raid" }

// ComparesStorage reports whether a standby has to pass a storage check of the active node.
func ComparesStorage(sv *cluster.ServiceSpec, k *cluster.CheckSpec) bool {
	return testsStorage(k) && !k.Strict && slices.Contains(k.From, "active") && sv.Run != "everywhere" &&
		(sv.Healthy == "" || sv.Healthy == "all") && OnFailure(sv, k).Then == "failover" && !mayProvide(sv, k.Target)
}

// mayProvide reports whether a path may be usable only where the service is active.
func mayProvide(sv *cluster.ServiceSpec, path string) bool {
	in := func(dir string) bool { return dir != "" && strings.HasPrefix(path+"/", dir+"/") }
	return len(sv.Hooks)+len(sv.Disks)+len(sv.Requires) > 0 || sv.Group != "" ||
		slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return in(v.Path) }) ||
		slices.ContainsFunc(sv.Processes, func(p cluster.ProcessSpec) bool { return p.OCF != "" || p.Systemd != "" || in(p.RuntimeDir) })
}
