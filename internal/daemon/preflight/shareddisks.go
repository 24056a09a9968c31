package preflight

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/residue"
	"github.com/hanode/hanode/internal/api"
)

// WithDiskTypes also compares the type of each shared disk with its superblock. That reads the device, so the periodic checks of a standby omit it.
func WithDiskTypes(env spec.NodeEnv) spec.NodeEnv {
	mountable := env.Disk
	env.Disk = func(service string, d *cluster.DiskSpec) error {
		if err := mountable(service, d); err != nil {
			return err
		}
		if wrong := residue.CheckType(d); wrong != nil {
			return wrong
		}
		return nil
	}
	return env
}

// disksOutsideRewind warns when a service gets both a shared disk and restore points. Only its first node reports that.
func disksOutsideRewind(next, now *cluster.Spec, node string) (out []api.Obstacle) {
	both := func(sv *cluster.ServiceSpec) bool { return sv.RewindDir() != "" && len(sv.Disks) > 0 }
	for i := range next.Services {
		if sv := &next.Services[i]; both(sv) && !both(now.Service(sv.Name)) && sv.Nodes[0] == node {
			out = append(out, api.Obstacle{Service: sv.Name, Where: fmt.Sprintf("disk %q", sv.Disks[0].Name),
				What:   "restore points contain only volumes, so a rewind leaves the files on shared disks as they are",
				Remedy: "keep all files that must be consistent with each other on volumes"})
		}
	}
	return out
}
