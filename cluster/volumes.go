package cluster

import "slices"

// VolumeNames returns the names of volumes in the order of their numbers.
func VolumeNames(volumes []VolumeSpec) []string {
	names := make([]string, len(volumes))
	for i := range volumes {
		names[i] = volumes[i].Name
	}
	return names
}

// ChangesVolumes reports whether a service has volumes in both specs, but not the same ones in the same order. Either spec may be nil.
func ChangesVolumes(was, is *ServiceSpec) bool {
	return was != nil && is != nil && len(was.Volumes) > 0 && len(is.Volumes) > 0 && !slices.Equal(VolumeNames(was.Volumes), VolumeNames(is.Volumes))
}
