package specs

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// This file checks volumes with the image layout.

const moveToNewVolume = "add a second volume with the new settings, copy the files into it while the application is not writing, and point the application to it"

// checkLayouts refuses to convert a volume to the other layout, or to shrink an image. now may be nil.
func checkLayouts(now, next *cluster.Spec) error {
	if now == nil {
		return nil
	}
	for _, sv := range next.Services {
		for _, is := range sv.Volumes {
			switch was := preflight.VolumeOf(now.Service(sv.Name), is.Name); {
			case was == nil:
			case was.Layout != is.Layout:
				return api.Refusal("apply refused", fmt.Sprintf("the layout of volume %s/%s cannot be changed, because its files cannot be converted in place", sv.Name, is.Name), moveToNewVolume)
			case is.Size < was.Size:
				return api.Refusal("apply refused", fmt.Sprintf("the image of volume %s/%s cannot shrink from %s to %s", sv.Name, is.Name, spec.FormatSize(was.Size), spec.FormatSize(is.Size)),
					"keep the size, because an image occupies only the space that is in use; or "+moveToNewVolume)
			}
		}
	}
	return nil
}
