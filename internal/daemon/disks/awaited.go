package disks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// Exists reports whether a backing directory contains a volume, or may contain one.
func Exists(backing string) bool {
	_, err := os.Lstat(filepath.Join(backing, "header"))
	return !errors.Is(err, os.ErrNotExist)
}

// Awaited returns the volumes whose files an operator has to provide, as after a restore on a new machine. The service had
// data before and is to start from this node, which has never opened a replica of it.
func (k *Kept) Awaited(volumes []cluster.VolumeSpec, files uint32, inSync bool) []cluster.VolumeSpec {
	if k.Files != 0 || k.mayMake(volumes, files, inSync) {
		return nil
	}
	return missing(volumes)
}

// MayStartHere reports whether a service is to start from this node, or still may because no node has been chosen.
// away says that the other site owns the service.
func MayStartHere(self cluster.MemberNo, inSync cluster.MemberSet, away bool) bool {
	return inSync.Has(self) || inSync == 0 && !away
}

// MissingAfterRestore warns of the volumes that this machine does not have. The spec may be nil. A service with a second site
// should get its data from there.
func MissingAfterRestore(s *cluster.Spec, node string) (warnings []string) {
	if s == nil {
		return nil
	}
	for _, sv := range s.Services {
		if awaited := missing(sv.Volumes); len(awaited) > 0 && slices.Contains(sv.Nodes, node) && len(sv.Remotes) == 0 {
			warnings = append(warnings, HowToProvide(sv.Name, node, awaited))
		}
	}
	return warnings
}

// UnlockMissing clears the immutable flag of the old mount points whose volumes are gone, so that a backup can be unpacked there.
// The spec may be nil.
func UnlockMissing(s *cluster.Spec) (warnings []string) {
	if s == nil {
		return nil
	}
	for _, sv := range s.Services {
		for _, v := range missing(sv.Volumes) {
			if err := LetGo(v.Path); err != nil {
				warnings = append(warnings, fmt.Sprintf("%v. Before you unpack a backup into %s, unmount it and run chattr -i %[2]s", err, v.Path))
			}
		}
	}
	return warnings
}

func missing(volumes []cluster.VolumeSpec) []cluster.VolumeSpec {
	return slices.DeleteFunc(slices.Clone(volumes), func(v cluster.VolumeSpec) bool { return Exists(v.Backing) })
}

// HowToProvide explains what is missing and what to do.
func HowToProvide(service, node string, awaited []cluster.VolumeSpec) string {
	var steps []string
	for i := range awaited {
		steps = append(steps, fmt.Sprintf("unpack its backup into %s and run %s", awaited[i].Path, AdoptLine(service, &awaited[i])))
	}
	return fmt.Sprintf("%s had data before, but %s has no files of volume %s. On %[2]s, mount the disk that has them, or %[4]s. To start with an empty volume, adopt an empty directory",
		service, node, strings.Join(cluster.VolumeNames(awaited), " or "), strings.Join(steps, "; "))
}
