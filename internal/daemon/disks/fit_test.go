package disks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600))
}

// wantProblem requires one problem with the phrase, or none for "".
func wantProblem(t *testing.T, got []spec.Problem, phrase string) {
	t.Helper()
	if len(got) != min(len(phrase), 1) || len(got) > 0 && !strings.Contains(got[0].What+got[0].Remedy, phrase) {
		t.Errorf("got %+v, want %q", got, phrase)
	}
}

func TestAnArchiveNeedsItsOwnDirectoryAndEnoughSpace(t *testing.T) {
	dir := nstest.MemoryDir(t)
	sv := &cluster.ServiceSpec{Name: "db", Volumes: []cluster.VolumeSpec{{Backing: dir + "/back"}}}
	writeFile(t, dir+"/back/tree/file", strings.Repeat("x", 1<<16))
	for _, c := range []struct {
		dir     string
		minFree int64
		problem string
	}{{"/state/archive", 1, "overlaps"}, {"/back", 1, "is not an archive"}, {"/new", 1 << 60, "is missing"}, {"/new", 1, ""}} {
		sv.Rewind = &cluster.RewindSpec{Dir: dir + c.dir, MinFree: c.minFree}
		summary, _, problems := ArchiveFit(sv, "a", dir+"/state")
		if wantProblem(t, problems, c.problem); strings.Contains(summary, "for its mirror") != (c.problem == "") {
			t.Errorf("%+v: the summary is %q", c, summary)
		}
	}
	if !SharesFileSystem(sv) {
		t.Error("a new directory next to the volume counts as another file system")
	}
	if sv.Rewind.Dir = "/proc/new"; SharesFileSystem(sv) {
		t.Error("/proc counts as the volume's file system")
	}

	ctx, cancel := context.WithCancel(t.Context())
	size := allocated(ctx, dir)
	must(t, os.Link(dir+"/back/tree/file", dir+"/link"))
	if linked := allocated(ctx, dir); size == 0 || linked != size {
		t.Errorf("the file takes %d bytes, and %d with a hard link", size, linked)
	}
	if cancel(); allocated(ctx, dir) != 0 {
		t.Error("the count continues after its timeout")
	}
}

func TestAMountPointMustNotBeInUse(t *testing.T) {
	wantProblem(t, PointFree(new(cluster.ServiceSpec), &cluster.VolumeSpec{Path: "/proc"}, "a", true), "already mounted")
}

func TestALayoutMustMatchTheDataAndFitTheDisk(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/plain/tree/file", "")
	writeFile(t, dir+"/image/tree/"+image.FileName, "")
	in := func(backing, layout string, size int64) *cluster.VolumeSpec {
		return &cluster.VolumeSpec{Backing: filepath.Join(dir, backing), Layout: layout, Size: size}
	}
	wantProblem(t, LayoutFit("db", nil, in("plain", "image", 1)), "already contains plain files")
	wantProblem(t, LayoutFit("db", nil, in("image", "", 0)), "contains an image")
	wantProblem(t, LayoutFit("db", nil, in("plain", "", 0)), "")
	wantProblem(t, LayoutFit("db", nil, in("image", "image", 1)), "")
	wantProblem(t, LayoutFit("db", nil, in("new/volume", "image", 1<<60)), "does not fit")
	wantProblem(t, LayoutFit("db", in("image", "image", 1<<60), in("image", "image", 1<<60)), "")
	if !image.Privileged() {
		wantProblem(t, LayoutFit("db", in("image", "image", 1), in("image", "image", 2)), "cannot grow")
	}
}

func TestRegionsNeedATmpfsThatIsLargeEnough(t *testing.T) {
	var shm unix.Statfs_t
	if unix.Statfs("/dev/shm", &shm) != nil || shm.Type != unix.TMPFS_MAGIC {
		t.Skip("needs /dev/shm")
	}
	defer func(places []string) { MemoryPlaces = places }(MemoryPlaces)
	for _, c := range []struct {
		places []string
		size   int64
		want   string
	}{
		{[]string{"/proc", "/dev/shm"}, 1, "<nil>"},
		{[]string{"/dev/shm"}, 1 << 60, "has only"},
		{[]string{"/proc"}, 1, "not a tmpfs"},
		{[]string{"/proc/absent"}, 1, "statfs /proc/absent"},
	} {
		MemoryPlaces = c.places
		if err := RoomForRegions([]cluster.MemorySpec{{Size: c.size}}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestTheProbeOfABackingDirectoryReportsErrorsAndLeavesNothing(t *testing.T) {
	nstest.NeedRoot(t)
	dir := t.TempDir()
	for _, call := range []string{"^mkdir ", "^mkdir .*/tree", "^getxattr "} {
		var problems []spec.Problem
		_ = sysfault.Fail(t, call, func() error { problems = BackingFit(dir); return nil })
		wantProblem(t, problems, sysfault.Err.Error())
	}
	if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
		t.Errorf("the probe left %v, %v", left, err)
	}
}

func TestTheRemedyForAReplicaDependsOnItsOrigin(t *testing.T) {
	sv := &specOf("data").Services[0]
	backing := t.TempDir()
	sv.Volumes[0].Backing = backing
	if FirstBacking(sv) != backing || FirstBacking(new(cluster.ServiceSpec)) != "" {
		t.Error("the journal is not in the first backing directory")
	}
	wantProblem(t, Unmakeable(sv, new(Kept), "a", 2, true), "but not on this node")
	wantProblem(t, Unmakeable(sv, &Kept{Files: 1, Made: []string{backing}}, "a", 2, true), "a different file system")
	must(t, journal.WriteHeader(disk.OS{}, backing, journal.Header{Cluster: "c", Service: "db", Volume: "logs", Number: 1}))
	wantProblem(t, Misfit(sv, "c"), "hanode volume release db/logs")
	wantProblem(t, Misfit(sv, "other"), "run mv")
	if got := DiskAt(backing + "/new/dir"); got != DiskAt(backing) || got == "unknown" || DiskAt(backing+"/header/x") != "unknown" {
		t.Errorf("the file system of a new directory is %s", got)
	}
	k := Kept{Had: map[string]Place{"new": {Adopted: true}, "old": {}}}
	if got := k.AdoptedNames(); !slices.Equal(got, []string{"new"}) {
		t.Errorf("the adopted volumes are %v", got)
	}
}

func TestTheRemedyForAnOccupiedArchiveDirectoryKeepsItsFiles(t *testing.T) {
	dir := nstest.MemoryDir(t)
	sv := &cluster.ServiceSpec{Name: "db", Volumes: []cluster.VolumeSpec{{Backing: dir + "/back"}}, Rewind: &cluster.RewindSpec{Dir: dir + "/archive", MinFree: 1}}
	writeFile(t, dir+"/archive/file", "the only copy")
	_, _, problems := ArchiveFit(sv, "a", dir+"/state")
	wantProblem(t, problems, "another directory, or move the files out")

	must(t, os.Rename(dir+"/archive/file", dir+"/file"))
	_, _, problems = ArchiveFit(sv, "a", dir+"/state")
	wantProblem(t, problems, "")
}
