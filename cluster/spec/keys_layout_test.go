package spec

import "github.com/hanode/hanode/cluster"

// settleLayout removes the image layout from a generated volume that cannot have it.
func settleLayout(sv *cluster.ServiceSpec, v *cluster.VolumeSpec) {
	if v.Mode == "sync" || sv.Hot() || len(sv.Memories) > 0 || sv.Rewind != nil || len(sv.Backups) > 0 || sv.Drill != nil {
		v.Layout, v.Size = "", 0
	}
}
