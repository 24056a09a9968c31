package preflight

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/disks"
)

// withVolumes returns a service whose volumes have empty directories.
func withVolumes(t *testing.T, service string, volumes ...string) cluster.ServiceSpec {
	sv := cluster.ServiceSpec{Name: service, Nodes: []string{"a", "b"}}
	for _, name := range volumes {
		sv.Volumes = append(sv.Volumes, cluster.VolumeSpec{Name: name, Path: t.TempDir(), Backing: t.TempDir()})
	}
	return sv
}

func TestFilesAtAMountPointCanBeAdoptedOnlyWhereTheDataBegins(t *testing.T) {
	const adopt, empty = "to keep these files", "receives the initial data"
	for _, c := range []struct{ service, volume, active, want string }{
		{"new", "data", "b", adopt}, {"web", "data", "a", adopt}, {"web", "data", "b", empty},
		{"db", "data", "b", adopt}, {"db", "more", "b", empty}, {"db", "served", "a", ""},
	} {
		b, members := newChecker(t, daemontest.DB+daemontest.Web)
		members.Grant("db", c.active)
		members.Grant("web", c.active)
		sv := withVolumes(t, c.service, c.volume)
		sv.Volumes[0].Backing = os.DevNull + "/backing" // which spares the probe of its file system
		must(t, os.Mkdir(sv.Volumes[0].Path+"/files", 0o755))
		wantText(t, b.mountable(&sv, &sv.Volumes[0]), c.want)
	}
}

func TestADatabaseCannotBeInAVolumeThatWasNotReleased(t *testing.T) {
	b, _ := newChecker(t, daemontest.Web)
	point := t.TempDir()
	kept, err := json.Marshal(disks.Kept{Had: map[string]disks.Place{"pgdata": {Path: point}}})
	must(t, err)
	must(t, os.MkdirAll(b.StateDir+"/volumes", 0o700))
	must(t, os.WriteFile(b.StateDir+"/volumes/db.json", kept, 0o600))
	check := func(dir, want string) {
		t.Helper()
		sv := cluster.ServiceSpec{Name: "db", Nodes: []string{"a"}, Replication: &cluster.ReplicationSpec{DataDirectory: dir}}
		wantText(t, b.unfit(&cluster.Spec{Services: []cluster.ServiceSpec{sv}}, "a"), want)
	}
	check(point, "hanode volume release db/pgdata on a")
	check(point+"/main", "hanode volume release db/pgdata on a")
	check(point+"2", "")
	must(t, os.WriteFile(point+"/PG_VERSION", nil, 0o600))
	check(point, "")
}

func TestAnAddedVolumeMustNotLoseTheFilesOfThisNode(t *testing.T) {
	remote := []cluster.RemoteSpec{{Site: "lyon"}}
	for _, c := range []struct {
		had          disks.Place
		header       bool
		remotes      []cluster.RemoteSpec
		active, want string
	}{
		{disks.Place{}, false, remote, "a", ""},
		{disks.Place{Disk: "another"}, false, nil, "a", "a different file system is mounted"},
		{disks.Place{Adopted: true}, true, nil, "a", ""},
		{disks.Place{Adopted: true}, true, nil, "b", "its files were adopted on a"},
		{disks.Place{Latest: true}, true, nil, "b", "--to a first, or run hanode volume release db/more"},
		{disks.Place{Latest: true}, true, remote, "a", "replication lag of the second site"},
	} {
		b, members := newChecker(t, daemontest.DB)
		members.Grant("db", c.active)
		sv := withVolumes(t, "db", "data", "more")
		if sv.Remotes, c.had.Backing = c.remotes, sv.Volumes[1].Backing; c.header {
			must(t, os.Mkdir(c.had.Backing+"/header", 0o700))
		}
		record, err := json.Marshal(disks.Kept{Had: map[string]disks.Place{"more": c.had}})
		must(t, err)
		must(t, os.Mkdir(b.StateDir+"/volumes", 0o700))
		must(t, os.WriteFile(b.StateDir+"/volumes/db.json", record, 0o600))
		wantText(t, b.unfit(specOf(sv), "a"), c.want)
		wantText(t, b.unfit(specOf(sv), "c"), "")
	}
}

func TestReleaseIsSuggestedOnlyForAVolumeThatTheNodeKnows(t *testing.T) {
	b, members := newChecker(t, daemontest.DB)
	members.Grant("db", "a")
	sv := withVolumes(t, "db", "data", "more")
	sv.Remotes = []cluster.RemoteSpec{{Site: "lyon"}}
	must(t, os.Mkdir(sv.Volumes[1].Backing+"/header", 0o700))
	for _, had := range []map[string]disks.Place{nil, {"more": {Backing: sv.Volumes[1].Backing}}} {
		got := b.unfitAdditions(specOf(sv).Service("db"), &disks.Kept{Had: had})
		if len(got) != 1 || strings.Contains(got[0].Remedy, "volume release") != (had != nil) {
			t.Errorf("with the record %v: got %+v", had, got)
		}
	}
}

func TestRemovingTheRemoteBlockIsSuggestedWithItsPrerequisites(t *testing.T) {
	for _, away := range []bool{false, true} {
		for _, home := range []string{"", "lyon"} {
			b, members := newChecker(t, daemontest.DB)
			record := ticket.Record{Other: "lyon"}
			if away {
				record.Phase = ticket.Away
			}
			members.Edit(func(st *state.State) { st.ServiceByName("db").Lock.Ticket = record })
			sv := withVolumes(t, "db", "data", "more")
			sv.Remotes, sv.Home = []cluster.RemoteSpec{{Site: "lyon"}}, home
			must(t, os.Mkdir(sv.Volumes[1].Backing+"/header", 0o700))
			got := b.unfitAdditions(specOf(sv).Service("db"), &disks.Kept{})
			if len(got) != 1 || strings.Contains(got[0].Remedy, "site switchover db") != away || strings.Contains(got[0].Remedy, "list only nodes") != (home != "") {
				t.Errorf("away %v, home %q: got %+v", away, home, got)
			}
		}
	}
}

func TestARecreatedServiceMustNotStartOnANodeWithoutItsFiles(t *testing.T) {
	b, c := newChecker(t, "")
	c.Edit(func(st *state.State) { st.Gone = []state.Service{{Name: "db", Files: 2}} })
	wantText(t, b.unfit(specOf(withVolumes(t, "db", "data")), "a"), "had volumes before, but not on this node")
	wantText(t, b.unfit(specOf(withVolumes(t, "web", "data")), "a"), "")
}

func TestOnlyANewImageMustFitOnItsDisk(t *testing.T) {
	b, _ := newChecker(t, "service \"db\" {\nnodes = [\"a\"]\nvolume \"data\" {\npath = \"/srv/db\"\nmode = \"async\"\nlayout = \"image\"\nsize = \"1GiB\"\n}\n}")
	for name, want := range map[string]string{"data": "", "more": "does not fit"} {
		sv := withVolumes(t, "db", name)
		v := &sv.Volumes[0]
		v.Layout, v.Size = "image", 1<<60
		b.Cluster.Snapshot().State().Compiled().Services[0].Volumes[0].Size = v.Size // more than the parser accepts
		wantText(t, b.unfitLayouts(&sv), want)
	}
}

func TestChangesOfAnArchiveAreAnnounced(t *testing.T) {
	b, _ := newChecker(t, "")
	plain := withVolumes(t, "db", "data")
	archived := plain
	archived.Rewind = &cluster.RewindSpec{MinFree: 1}
	for want, change := range map[string][2]cluster.ServiceSpec{
		"": {archived, archived}, ".rewind needs": {plain, archived}, "deletes the archive": {archived, plain},
	} {
		out := &api.Validation{Node: "a"}
		b.checkArchives(out, specOf(change[0]), specOf(change[1]))
		wantText(t, out.Warnings, want)
		wantText(t, out.Problems, "")
	}
	archived.Disks = []cluster.DiskSpec{{Name: "san"}}
	wantText(t, disksOutsideRewind(specOf(archived), specOf(plain), "a"), "contain only volumes")
	wantText(t, disksOutsideRewind(specOf(archived), specOf(archived), "a"), "")
}

func TestTheFirstVolumeOfAServiceMustStartWhereItWasAdopted(t *testing.T) {
	for _, c := range []struct{ service, first, want string }{
		{"new", "a", ""}, {"new", "b", "list a first in the nodes of new"}, {"web", "a", "hanode switchover web --to a"},
	} {
		b, members := newChecker(t, daemontest.Web)
		members.Grant("web", "b")
		sv := withVolumes(t, c.service, "data")
		sv.Nodes[0] = c.first
		must(t, os.Mkdir(sv.Volumes[0].Backing+"/header", 0o700))
		wantText(t, b.unfitAdditions(&sv, &disks.Kept{Had: map[string]disks.Place{"data": {Adopted: true}}}), c.want)
	}
}

func TestANodeReportsWhatItHasOfAddedVolumes(t *testing.T) {
	b, _ := newChecker(t, daemontest.Web)
	sv := withVolumes(t, "new", "missing", "empty", "filled")
	must(t, os.Mkdir(sv.Volumes[1].Backing+"/tree", 0o700))
	must(t, os.MkdirAll(sv.Volumes[2].Backing+"/tree/files", 0o700))
	got, err := b.stored(t.Context(), nil, &cluster.Spec{Services: []cluster.ServiceSpec{sv}})
	must(t, err)
	wantText(t, string(got), `"missing":["missing"]`)
	wantText(t, string(got), `"filled":["filled"]`)
}
