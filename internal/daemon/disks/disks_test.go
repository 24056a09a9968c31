package disks

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
)

func specOf(volumes ...string) *cluster.Spec {
	sv := cluster.ServiceSpec{Name: "db"}
	for _, v := range volumes {
		sv.Volumes = append(sv.Volumes, cluster.VolumeSpec{Name: v})
	}
	return &cluster.Spec{Services: []cluster.ServiceSpec{sv}}
}

func TestACopyThatHasAnotherNumberIsFoundBeforeItIsServed(t *testing.T) {
	next := specOf("wal")
	sv := &next.Services[0]
	sv.Volumes[0].Backing = t.TempDir()
	if ps := Misfit(sv, "c"); len(ps) > 0 {
		t.Errorf("a new one: %v", ps)
	}
	h := journal.Header{Cluster: "c", Service: "db", Volume: "wal", Number: 2}
	if err := journal.WriteHeader(disk.OS{}, sv.Volumes[0].Backing, h); err != nil {
		t.Fatal(err)
	}
	if ps := Misfit(sv, "c"); len(ps) != 1 || !strings.Contains(ps[0].What, "number 2") {
		t.Errorf("number 2 in place 1: %v", ps)
	}
}

// What keeps a volume from being mounted is told with what helps against it, and a directory with files in it with the order that makes it the volume.
func TestEachThingThatKeepsAVolumeAwayHasItsOwnRemedy(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: uses trusted extended attributes")
	}
	dir := t.TempDir()
	sv := &cluster.ServiceSpec{Name: "db"}
	v := &cluster.VolumeSpec{Name: "data", Path: dir + "/d", Backing: dir + "/.hanode-d"}
	if err := errors.Join(os.Mkdir(v.Path, 0o700), os.WriteFile(v.Path+"/f", nil, 0o600), os.Mkdir(dir+"/b", 0o700), os.WriteFile(dir+"/b/f", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	elsewhere := *v
	elsewhere.Backing = dir + "/x"
	image := *v
	image.Layout = "image"
	file := *v
	file.Path += "/f"
	for _, c := range []struct {
		name string
		got  []spec.Problem
		want string
	}{
		{"files where the data begin", PointFree(sv, v, "a", true), "on a: hanode volume adopt db/data --from " + v.Path + "; then apply"},
		{"another backing directory", PointFree(sv, &elsewhere, "a", true), " --backing " + elsewhere.Backing + "; then apply"},
		{"files in the way of an image", PointFree(sv, &image, "a", true), "mv -T " + v.Path + " " + v.Path + ".old, and apply the spec again. To keep the files, run cp -a " + v.Path + ".old/. " + v.Path + "/ "},
		{"files on another node", PointFree(sv, v, "b", false), "move the files out of the directory on b"},
		{"a file", PointFree(sv, &file, "a", true), "another path"},
		{"a foreign backing directory", BackingFit(dir + "/b"), "move it elsewhere"},
		{"no file system for it", BackingFit("/proc/1/d"), "set backing to"},
	} {
		if len(c.got) != 1 || !strings.Contains(c.got[0].Remedy, c.want) {
			t.Errorf("%s: %+v, want the remedy %q", c.name, c.got, c.want)
		}
	}
	if p := append(PointFree(sv, &cluster.VolumeSpec{Path: dir + "/new"}, "a", true), BackingFit(dir+"/new")...); len(p) > 0 {
		t.Errorf("a path that is not there: %+v", p)
	}
}

// Files that were adopted into one backing directory are not forgotten for an empty one.
func TestAdoptedFilesAreServedFromWhereTheyAre(t *testing.T) {
	k := Kept{Had: map[string]Place{"data": {Path: "/srv/d", Backing: "/srv/b", Number: 1, Adopted: true}}}
	sv := &cluster.ServiceSpec{Name: "db", Volumes: []cluster.VolumeSpec{{Name: "data", Path: "/srv/d", Backing: "/srv/.hanode-d"}}}
	if p := Misadopted(sv, &k); len(p) != 1 || !strings.Contains(p[0].Remedy, `"/srv/b"`) {
		t.Errorf("%+v", p)
	}
	sv.Volumes[0].Backing = "/srv/b"
	if p := Misadopted(sv, &k); len(p) > 0 {
		t.Errorf("%+v", p)
	}
}

// A service of three volumes gives them back one after the other, in any order.
func TestVolumesKeepTheirPlacesWhileOthersAreGivenBack(t *testing.T) {
	k := Kept{Had: map[string]Place{"a": {Number: 1}, "c": {Number: 3}}}
	all, err := InPlaces(k.Had)
	if err != nil || strings.Join(volumeNames(all), ",") != "a,,c" {
		t.Errorf("%v, %v", all, err)
	}
	k.Had["d"] = Place{Number: 1, Adopted: true}
	if d, e := k.NextNumber("d"), k.NextNumber("e"); d != 1 || e != 2 {
		t.Errorf("what is adopted first is volume %d, and the next volume %d", d, e)
	}
	if _, err := InPlaces(k.Had); err != nil {
		t.Error(err)
	}
	k.Had["x"] = Place{Number: 3}
	if _, err := InPlaces(k.Had); err == nil {
		t.Error("two volumes in one place")
	}
}

// A service may lose its volumes and get others: each set has a first one, and a journal beside it.
func TestVolumesThatWereNumberOneAtDifferentTimesAreKeptApart(t *testing.T) {
	k := Kept{Had: map[string]Place{"old": {Number: 1, Files: 1}, "old2": {Number: 2, Files: 1}, "new": {Number: 1, Files: 3}}}
	for files, want := range map[uint32]string{1: "old,old2", 3: "new"} {
		all, err := InPlaces(k.servedWith(files))
		if err != nil || strings.Join(volumeNames(all), ",") != want {
			t.Errorf("served together: %v, %v, want %s", volumeNames(all), err, want)
		}
	}
}

// An order to give a volume back may be cut short anywhere, and is given again.
func TestAVolumeIsGivenBackWhereverTheOrderEndedBefore(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: uses trusted extended attributes")
	}
	for cut, done := range []string{"nothing", "it is noted", "the files are moved", "the header is gone", "the backing directory is gone"} {
		t.Run(done, func(t *testing.T) {
			dir := t.TempDir()
			at := Place{Path: dir + "/data", Backing: dir + "/back", Number: 1, Files: 1}
			file := dir + "/kept"
			if err := errors.Join(tree.Make(at.Backing), os.WriteFile(at.Backing+"/tree/f", []byte("text"), 0o600),
				journal.WriteHeader(disk.OS{}, at.Backing, journal.Header{Cluster: "c", Service: "s", Volume: "v", Number: 1})); err != nil {
				t.Fatal(err)
			}
			if cut > 0 {
				at.Leaving = at.Path
			}
			if err := Write(file, Kept{Had: map[string]Place{"v": at}, Made: []string{at.Backing}, Mounts: []string{at.Path}}); err != nil {
				t.Fatal(err)
			}
			if cut > 1 {
				if err := tree.Release(at.Backing, at.Path); err != nil {
					t.Fatal(err)
				}
			}
			switch cut {
			case 3:
				os.Remove(at.Backing + "/header")
			case 4:
				os.RemoveAll(at.Backing)
			}
			finished := false
			if _, err := GiveBack(file, "v", at.Path, func(had map[string]Place) error {
				finished = slices.Equal(slices.Collect(maps.Keys(had)), []string{"v"})
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			if finished != (cut == 0) {
				t.Errorf("the journal was brought to its end: %v", finished)
			}
			k, err := Read(file)
			if err != nil || len(k.Had)+len(k.Made)+len(k.Mounts) > 0 {
				t.Errorf("%+v is remembered: %v", k, err)
			}
			if b, err := os.ReadFile(at.Path + "/f"); err != nil || string(b) != "text" {
				t.Errorf("the file holds %q: %v", b, err)
			}
			if _, err := os.Lstat(at.Backing); err == nil {
				t.Error("the backing directory is still there")
			}
		})
	}
}

// The order is given again, with another directory or none: the files stay where the first one has put them, and the answer says where that is.
func TestAReleaseGivenAgainSaysWhereTheFilesAre(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: uses trusted extended attributes")
	}
	dir := t.TempDir()
	at := Place{Path: dir + "/data", Backing: dir + "/back", Number: 1, Files: 1}
	if err := errors.Join(tree.Make(at.Backing), os.WriteFile(at.Backing+"/tree/f", []byte("text"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for want, ordered := range map[string]string{at.Path: "", dir + "/else": dir + "/else"} {
		if to := at.GoesTo(ordered); to != want {
			t.Errorf("ordered to %q, it goes to %s", ordered, to)
		}
	}
	at.Leaving = dir + "/first"
	if to := at.GoesTo(""); to != at.Path {
		t.Errorf("cut short before anything was moved: it goes to %s", to)
	}
	file := dir + "/kept"
	if err := errors.Join(Write(file, Kept{Had: map[string]Place{"v": at}}), tree.Release(at.Backing, at.Leaving)); err != nil {
		t.Fatal(err)
	}
	for _, ordered := range []string{"", dir + "/second"} {
		if to := at.GoesTo(ordered); to != at.Leaving {
			t.Errorf("ordered to %q, the answer says %s, and the files are in %s", ordered, to, at.Leaving)
		}
	}
	if _, err := GiveBack(file, "v", dir+"/second", func(map[string]Place) error { return errors.New("there is no journal any more") }); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(at.Leaving + "/f"); err != nil || string(b) != "text" {
		t.Errorf("the file holds %q: %v", b, err)
	}
}

// Backing directories that are not there are made empty only where nothing can be missing.
func TestWhereMissingBackingDirectoriesAreMade(t *testing.T) {
	dir := t.TempDir()
	b := dir + "/b"
	here := DiskAt(b)
	had := map[string]Place{"v": {Backing: b, Disk: here}}
	for _, c := range []struct {
		what   string
		k      Kept
		files  uint32
		inSync bool
		want   bool
	}{
		{"the first volume of a service, whatever epoch it is in", Kept{}, 1, true, true},
		{"a new copy", Kept{}, 1, false, true},
		{"a disk is not mounted", Kept{Files: 1, Made: []string{b}, Had: had}, 1, true, false},
		{"the same on a member that is not in sync", Kept{Files: 1, Made: []string{b}, Had: had}, 1, false, false},
		{"an operator has ordered a new copy", Kept{Files: 1, Had: had}, 1, false, true},
		{"another directory for data that are in sync", Kept{Files: 1, Made: []string{dir + "/a"}}, 1, true, false},
		{"the service was removed, the directory deleted, the service made again", Kept{Files: 1, Made: []string{b}, Had: had}, 3, true, true},
		{"the same, and another disk is there", Kept{Files: 1, Made: []string{b}, Had: map[string]Place{"v": {Backing: b, Disk: "7"}}}, 3, true, false},
		{"made again with a node that never had a copy, where others may have one", Kept{}, 3, true, false},
		{"the same, as a new copy", Kept{}, 3, false, true},
		{"as an older version has remembered it", Kept{Made: []string{b}}, 1, true, false},
	} {
		volumes := []cluster.VolumeSpec{{Name: "v", Path: dir + "/v", Backing: b}}
		if got := c.k.mayMake(volumes, c.files, c.inSync); got != c.want {
			t.Errorf("%s: made %v, want %v", c.what, got, c.want)
		}
		if c.files != 3 || !c.inSync {
			continue
		}
		sv := &cluster.ServiceSpec{Name: "db", Nodes: []string{"a"}, Volumes: volumes}
		if ps := Unmakeable(sv, &c.k, "a", c.files-1, true); len(ps) != map[bool]int{true: 0, false: 1}[c.want] {
			t.Errorf("%s: apply says %v", c.what, ps)
		}
	}
	if err := os.MkdirAll(filepath.Join(b, "header"), 0o700); err != nil {
		t.Fatal(err)
	}
	if k := (Kept{Files: 1, Made: []string{b}}); !k.mayMake([]cluster.VolumeSpec{{Backing: b}}, 1, true) {
		t.Error("nothing is missing, and it is refused")
	} else if k.Makes([]cluster.VolumeSpec{{Backing: b}}, 1, true) {
		t.Error("nothing is missing, and what is unmounted in the next moment would be made anew")
	} else if fresh := (Kept{}); !fresh.Makes([]cluster.VolumeSpec{{Backing: dir + "/new"}}, 1, true) {
		t.Error("the first volume of a service is not made")
	}
}

func volumeNames(l []cluster.VolumeSpec) (out []string) {
	for i := range l {
		out = append(out, l[i].Name)
	}
	return out
}
