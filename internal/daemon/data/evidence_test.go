package data

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

// The server needs this to protect the files when the volume returns while another node is active.
func TestTheServerLearnsWhichVolumesWereRemovedWhileThisNodeWasActive(t *testing.T) {
	for active, want := range map[cluster.MemberNo][]string{1: {"logs"}, 2: nil} {
		withRig(t, func(r *rig) {
			all := append(r.v.Spec().Volumes, cluster.VolumeSpec{Name: "logs", Path: r.TempDir(), Backing: r.TempDir()})
			open := func(volumes []cluster.VolumeSpec) {
				r.set(func() { r.spec.Volumes = volumes })
				r.restart()
			}
			r.v.SetFacts(heldBy(active, active))
			open(all)
			open(all[:1])
			r.v.SetFacts(heldBy(2, 2))
			open(all)
			r.equal("volumes with the latest files", r.launched.Start.Latest, want)
		})
	}
}
