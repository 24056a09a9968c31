package services

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/loss"
)

func TestARewindThatDoesNotFitIsRefusedWithTheMissingAmount(t *testing.T) {
	const mib = 1 << 20
	spec := &cluster.ServiceSpec{Name: "db", Volumes: []cluster.VolumeSpec{{Name: "data"}, {Name: "wal"}}, Rewind: &cluster.RewindSpec{Nodes: []string{"a"}}}
	plan := &api.RewindPlan{Bytes: 50 * mib, SpaceBytes: []int64{60 * mib, 40 * mib}}
	replica := func(node string, free int64, second uint64) loss.Replica {
		return loss.Replica{Node: node, Reachable: true, Disks: []loss.Disk{{Device: 1, SizeBytes: 1000 * mib, FreeBytes: free * mib}, {Device: second, SizeBytes: 1000 * mib, FreeBytes: free * mib}}}
	}
	for _, x := range []struct {
		replica loss.Replica
		want    string
	}{
		{replica("b", 200, 1), ""},
		{replica("b", 170, 1), "b is short of 30 MiB for volume data"},
		{replica("b", 170, 2), ""},
		{replica("a", 200, 1), "a is short of 150 MiB"}, // its archive shares the file system
		{loss.Replica{Node: "c"}, ""},
	} {
		got := spaceShortage(spec, plan, loss.Inventory{Replicas: []loss.Replica{x.replica}}, true)
		if (got == "") != (x.want == "") || !strings.Contains(got, x.want) {
			t.Errorf("%+v: %v, want %q", x.replica, got, x.want)
		}
	}
}

func TestTheNumberOfARewindFollowsThoseOfBothSites(t *testing.T) {
	marks := []delta.Found{{Bookmark: "before-rewind-4"}, {Bookmark: "before-upgrade"}, {Bookmark: "before-rewind-2"}}
	if a, b := nextRewindNumber(1, marks), nextRewindNumber(9, marks); a != 5 || b != 10 {
		t.Errorf("got %d and %d", a, b)
	}
}

func TestEveryNodeSelectsTheRestorePointThatWasMeant(t *testing.T) {
	if got, err := absoluteWhen("01:00", delta.At(0), ""); err != nil || got != "1970-01-01T00:00:00Z" {
		t.Errorf("a local time is passed on as %q, %v", got, err)
	}
	if _, err := absoluteWhen("02:30", delta.When{Times: []int64{0, 3600}}, ""); err == nil {
		t.Error("an ambiguous local time is passed on without its zone")
	}
	if got := pinned("nightly", delta.Found{Bookmark: "nightly", Pos: cluster.Position{Epoch: 7, Gen: 2, Seq: 9}}); got != "7.2.9" {
		t.Errorf("a bookmark is pinned as %q", got)
	}
	mark := func(name string, seq uint64, diverged bool) api.RestorePoint {
		return api.RestorePoint{Bookmark: name, Position: api.Position{Epoch: 1, Sequence: seq}, Diverged: diverged}
	}
	all := &api.Archives{Nodes: []api.Archive{{Bookmarks: []api.RestorePoint{mark("nightly", 5, false), mark("other", 6, false), mark("nightly", 7, true)}}}}
	if old, latest := mark("nightly", 2, false), mark("nightly", 5, false); !newerBookmark(all, &old) || newerBookmark(all, &latest) {
		t.Error("the newest bookmark is not recognized")
	}
}
