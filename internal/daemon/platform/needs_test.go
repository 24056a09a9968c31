package platform

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/cgroup/lineage"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/volume"
)

func wantGap(t *testing.T, all []Gap, where, feature string, want bool) {
	t.Helper()
	if slices.ContainsFunc(all, func(g Gap) bool { return g.Where == where && g.Name == feature }) != want {
		t.Errorf("%s is reported for %s: want %v, got %+v", feature, where, want, all)
	}
}

func TestGapsAreReportedOnlyForTheBlocksThatNeedTheFeature(t *testing.T) {
	sv := new(cluster.ServiceSpec)
	if all := append(Obstacles(t.Context(), sv), Limits(sv, "read-only")...); len(all) > 0 {
		t.Errorf("a service without blocks: %+v", all)
	}
	sv.Volumes = []cluster.VolumeSpec{{Name: "plain"}, {Name: "disk", Layout: "image"}}
	sv.Processes = []cluster.ProcessSpec{{Name: "main"}}
	wantGap(t, Limits(sv, "read-only"), `process "main"`, Cgroups, true)
	wantGap(t, Limits(sv, ""), `process "main"`, Cgroups, false)
	wantGap(t, Limits(sv, ""), `volume "disk"`, Images, !image.Privileged())
	nstest.HideDevices(t)
	wantGap(t, Obstacles(t.Context(), sv), `volume "plain"`, FUSE, true)
	wantGap(t, Obstacles(t.Context(), sv), `volume "disk"`, Images, true)
}

func TestRemedyDependsOnWhatIsMissing(t *testing.T) {
	if f := imagesOf(image.ErrNoTool); !strings.Contains(f.Do, "e2fsprogs") {
		t.Errorf("without mke2fs: %+v", f)
	}
	if f := unknown(FUSE, os.ErrPermission); strings.Contains(f.Do, "as root") == (os.Geteuid() == 0) {
		t.Errorf("for user %d: %+v", os.Geteuid(), f)
	}
}

func wantStates(t *testing.T, all []api.Feature, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for _, f := range all {
		got[f.Name] = string(f.State)
	}
	for feature, state := range want {
		if got[feature] != state {
			t.Errorf("%s is %q, want %q", feature, got[feature], state)
		}
	}
}

func TestProbeOfABareContainer(t *testing.T) {
	nstest.HideDevices(t)
	t.Setenv("HANODE_CGROUP", t.TempDir())
	want := map[string]string{Kernel: api.FeatureOK, Cgroups: api.FeatureMissing, FUSE: api.FeatureMissing, Mappings: ""}
	if unit.Usable() != nil {
		want[Systemd] = api.FeatureMissing
	}
	wantStates(t, Probe(t.Context()), want)
	if volume.Syncfs() != nil {
		wantStates(t, []api.Feature{syncfs()}, map[string]string{Syncfs: api.FeatureLimited})
	}
}

func TestProbeOfCgroupsOnACurrentKernel(t *testing.T) {
	nstest.NeedRoot(t)
	tracker, err := lineage.Open()
	if err != nil {
		t.Skip(err)
	}
	defer tracker.Close()
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("current-", os.Getpid())})
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	self, _ := root.Self()
	defer self.Remove()
	if _, err := os.Stat(root.Path() + "/cgroup.kill"); err != nil {
		t.Skip("needs cgroup v2 and Linux 5.14")
	}
	before, _ := os.ReadDir("/proc/self/fd")
	wantStates(t, cgroups(), map[string]string{Cgroups: api.FeatureOK, CgroupKill: api.FeatureOK, Lineage: api.FeatureOK})
	if after, _ := os.ReadDir("/proc/self/fd"); len(after) > len(before) {
		t.Errorf("the probe left %d files open", len(after)-len(before))
	}
}
