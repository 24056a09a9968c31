package volumes

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

func TestNamingOneVolumeNeverDiscardsAWholeReplica(t *testing.T) {
	for _, name := range []string{api.VolumeResync, api.VolumeReplace} {
		try := action(t, name, bAnswers(api.VolumeAnswer{Text: []string{"done"}}))
		r := request{Volume: "data", Node: "b"}
		try(name+" without loss", r, `Text=done`, db(files, logs))
		r.Discard = []string{"db"}
		try(name+" of one of two", r, `refused~(data, logs)*hanode volume `+name+` db --node b`, db(files, logs))
		try(name+" of the only one", r, `Text=done`, db(files))
		try(name+" of all", request{Node: "b"}, `Text=done`, db(files, logs))
	}
}

func TestAnOlderNodeDoesNotDiscardOtherVolumes(t *testing.T) {
	try := action(t, api.VolumeDiscard, db(files, logs))
	older := func(volume string) Step {
		return bAnswers(api.VolumeAnswer{Text: []string{"done"}, Sets: []api.AsideSet{{Set: setName, Node: "b", Files: []api.AsideFile{{Volume: volume}}}}})
	}
	try("other volume", request{Volume: "data", Set: setName}, `refused~b runs an older version`, older("logs"))
	try("only that volume", request{Volume: "data", Set: setName}, `Text=done`, older("data"))
	try("whole set", request{Set: setName}, `Text=done`, older("logs"))
}

func TestDirectoriesOfOtherVolumesAreLeftAlone(t *testing.T) {
	header := func(volume string) Step {
		return All(write("logs.back/tree/f", ""), func(e *Env) {
			e.Must(journal.WriteHeader(disk.OS{}, e.Dir+"/logs.back", journal.Header{Service: "db", Volume: volume}))
		})
	}
	try := action(t, api.VolumeRelease, db(files), keeps(disks.Kept{Had: map[string]disks.Place{"logs": {Path: "$DIR/logs", Backing: "$DIR/logs.back"}}}))
	try("release of a reused directory", request{Volume: "logs"}, `refused~now contains the volume db/wal`, header("wal"))
	action(t, api.VolumeResync, outOfSync, protected)("no advice to release a reused directory", request{}, `refused~read-only mount | !refused~volume release`,
		keeps(disks.Kept{Had: map[string]disks.Place{"logs": {Backing: "$DIR/logs.back"}}}), header("wal"))
	try("release into a replica", request{Volume: "logs", Dir: "$DIR/data.back/tree/x"}, `refused~overlaps`)
	try("adoption around a replica", request{Action: api.VolumeAdopt, Volume: "new", Dir: "$DIR"}, `refused~overlaps`)
	try("adoption that would orphan a replica", request{Action: api.VolumeAdopt, Volume: "logs", Dir: "$DIR/x"}, `refused~release db/logs`, header("logs"))
	try("restore into a replica", request{Action: api.VolumeRestore, Node: "a", Set: setName, Dir: "$DIR/data.back/tree"}, `refused~only hanode`, setOnA)
	action(t, api.VolumeAdopt)("plain files as an image", request{Volume: "data", Dir: "$DIR/x"}, `refused~image layout`, db(diskImage), Stopped("db"), write("x/f", ""))
}

func TestTheFilesOfARemovedVolumeCanBeRestoredFromASet(t *testing.T) {
	try := action(t, api.VolumeRestore, db(files), bAnswers(api.VolumeAnswer{Text: []string{"done"}}))
	try("removed", request{Volume: "logs", Node: "b", Set: setName, File: "f", Dir: "/tmp"}, `Text=done`)
}
