package preflight

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
)

// checkArchives refuses a new archive that does not fit on this node, and reports what a spec does to the existing ones.
func (b *Checker) checkArchives(out *api.Validation, now, next *cluster.Spec) {
	for i := range next.Services {
		is := &next.Services[i]
		was := now.Service(is.Name)
		warn := func(what, remedy string) {
			out.Warnings = append(out.Warnings, api.Obstacle{Service: is.Name, Where: "rewind", What: what, Remedy: remedy})
		}
		had, has := was.ArchivesOn(out.Node), is.ArchivesOn(out.Node)
		stays := had && has && was.RewindDir() == is.RewindDir()
		if stays && was.Rewind.MaxSize == is.Rewind.MaxSize && was.Rewind.MinFree == is.Rewind.MinFree {
			continue
		}
		if had && !stays && len(is.Volumes) > 0 && slices.Contains(is.Nodes, out.Node) {
			warn("this change deletes the archive in "+was.RewindDir()+", with all its restore points", "first copy what you still need with hanode rewind restore")
		}
		if !has {
			continue
		}
		needs, outgrown, problems := disks.ArchiveFit(is, out.Node, b.StateDir)
		if outgrown != "" {
			warn(outgrown, "give the history at least as much space as the volumes, on the disk and in max_size")
		}
		if stays {
			continue
		}
		for _, p := range problems {
			out.Problems = append(out.Problems, api.Obstacle{Service: p.Service, Where: p.Where, What: p.What, Remedy: p.Remedy})
		}
		if len(problems) == 0 && needs != "" {
			warn(fmt.Sprintf("the archive in %s needs %s", is.RewindDir(), needs), "set max_size and min_free in the rewind block to change the limits")
		}
	}
}
