package specs

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
)

// This file checks volumes with the image layout.

const moveToNewVolume = "add a second volume with the new settings, copy the files into it while the application is not writing, and point the application to it"

// volumeOf returns the volume of that name, or nil. The service may be nil.
func volumeOf(sv *cluster.ServiceSpec, name string) *cluster.VolumeSpec {
	if sv == nil {
		return nil
	}
	if i := slices.Index(cluster.VolumeNames(sv.Volumes), name); i >= 0 {
		return &sv.Volumes[i]
	}
	return nil
}

// checkLayouts refuses to convert a volume to the other layout, or to shrink an image. now may be nil.
func checkLayouts(now, next *cluster.Spec) error {
	if now == nil {
		return nil
	}
	for _, sv := range next.Services {
		for _, is := range sv.Volumes {
			switch was := volumeOf(now.Service(sv.Name), is.Name); {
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

// unfitLayouts finds the new or changed volumes whose layout or size does not fit this node.
func (b *Orders) unfitLayouts(sv *cluster.ServiceSpec) (out []spec.Problem) {
	var current *cluster.ServiceSpec
	if d, err := b.DataOf(sv.Name); err == nil {
		current = &d.Spec
	}
	for i := range sv.Volumes {
		v := &sv.Volumes[i]
		for _, p := range disks.LayoutFit(sv.Name, volumeOf(current, v.Name), v) {
			p.Service, p.Where = sv.Name, fmt.Sprintf("volume %q", v.Name)
			out = append(out, p)
		}
	}
	return out
}
