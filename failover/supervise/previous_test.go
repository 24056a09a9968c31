package supervise

import (
	"testing"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/tier"
)

func fakeRoot(t *testing.T) (*cgroup.Root, fakeCgroup) {
	root := cgroup.Simulated(t.TempDir())
	self, err := root.Self()
	must(t, err)
	g := fakeCgroup{self, t}
	g.write("cgroup.kill", "")
	return root, g
}

func TestProcessesUnderAnEarlierRootAreKilled(t *testing.T) {
	old := newWorld(t, nil, sh("p", "exec sleep 1000"))
	old.start(Active)
	root, _ := fakeRoot(t)
	must(t, CleanPrevious(within(t, tier.Hang), root, old.root.Path()))
	old.event(Exited, 1)
}

func TestTheCleanupOfAPreviousRunReportsEverythingThatMayRemain(t *testing.T) {
	root, g := fakeRoot(t)
	g.populate(1)
	err := CleanPrevious(within(t, 0), root, root.Path()+"/foreign")
	wantError(t, err, "not a cgroup created by hanode")
	wantError(t, err, "cannot kill the processes left by a previous run")
}
