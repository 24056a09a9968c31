package spec

import "github.com/hanode/hanode/cluster"

// settleLayout removes the image layout from a generated volume that cannot have it.
func settleLayout(v *cluster.VolumeSpec) {
	if v.Mode == "sync" {
		v.Layout, v.Size = "", 0
	}
}
