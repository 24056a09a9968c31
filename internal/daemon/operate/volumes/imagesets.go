package volumes

import (
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/image"
)

func isImage(sv *cluster.ServiceSpec, volume string) bool {
	return slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return v.Name == volume && v.Image() })
}

// omitsImages reports whether a set has nothing to restore or merge. A set covers all volumes of a service, so this requires that all are images.
func omitsImages(sv *cluster.ServiceSpec, set *api.AsideSet) bool {
	return set.Omitted > 0 && set.KeptBytes == 0 && !slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return !v.Image() })
}

func setCommand(action, service, volume, set string) string {
	return fmt.Sprintf("hanode volume divergent %s %s/%s %s", action, service, volume, set)
}

// restoreImageCommand names a new file as the destination, so it does not depend on a directory that the operator has to create.
func restoreImageCommand(service, volume, set string) string {
	return fmt.Sprintf("%s %s:%s --to /var/tmp/%s-%s-%s.ext4", setCommand("restore", service, volume, set), volume, image.FileName, service, volume, set)
}

// imageCommand returns the next command for a set of an image volume. It returns "" if the totals of the set do not show whether it contains that image.
func imageCommand(sv *cluster.ServiceSpec, volume string, set *api.AsideSet) string {
	switch {
	case omitsImages(sv, set):
		return setCommand("discard", sv.Name, volume, set.Set)
	case len(sv.Volumes) == 1 && set.KeptBytes > 0:
		return restoreImageCommand(sv.Name, volume, set.Set)
	}
	return ""
}

// afterList returns the commands that list suggests for a set.
func afterList(sv *cluster.ServiceSpec, volume string, set *api.AsideSet) []string {
	next := []string{setCommand("diff", sv.Name, volume, set.Set)}
	if !isImage(sv, volume) {
		return append(next, setCommand("merge", sv.Name, volume, set.Set)+" --plan", setCommand("discard", sv.Name, volume, set.Set))
	}
	if command := imageCommand(sv, volume, set); command != "" {
		return append(next, command)
	}
	return next
}

// imageRemedy says what to do with a set of an image volume, which cannot be merged.
func imageRemedy(sv *cluster.ServiceSpec, volume string, set *api.AsideSet) string {
	restore := fmt.Sprintf("run %s, mount that file with mount -o loop, and copy the files that you need from its directory %s", restoreImageCommand(sv.Name, volume, set.Set), image.RootName)
	discard := setCommand("discard", sv.Name, volume, set.Set)
	switch imageCommand(sv, volume, set) {
	case discard:
		return "the set does not contain the image, so there is nothing to restore. Run " + discard
	case "":
		return fmt.Sprintf("run %s. If the set contains the image, %s. When you need nothing more from it, run %s", setCommand("diff", sv.Name, volume, set.Set), restore, discard)
	}
	return restore
}

// totalsOf returns the totals of the set that a request names. They are zero if no reachable node has the set.
func (b *Handlers) totalsOf(ctx context.Context, r *api.VolumeRequest, d *status.Data) *api.AsideSet {
	answers, errs := b.askKeepers(ctx, b.keepersOf(d), api.VolumeRequest{Order: r.Order, Action: api.VolumeDivergent, Service: r.Service, Page: &api.SetPage{}})
	for i, a := range answers {
		if errs[i] != nil {
			continue
		}
		if at := slices.IndexFunc(a.Sets, func(s api.AsideSet) bool { return s.Set == r.Set }); at >= 0 {
			return &a.Sets[at]
		}
	}
	return &api.AsideSet{Set: r.Set}
}
