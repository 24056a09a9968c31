package operations

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/internal/test/bubble"
)

// damageArchive overwrites the files of an archive that match a pattern.
func (e *env) damageArchive(m *bubble.Machine, pattern string) {
	e.Helper()
	bubble.Do(m, api.OpRewindFind, api.FindQuery{Service: "db", Path: "file"}) // flushes
	paths, _ := filepath.Glob(m.Path("$DIR/.hanode-db.rewind/" + pattern))
	e.equal("the archive has such files", len(paths) > 0, true)
	for _, path := range paths {
		e.Must(os.WriteFile(path, []byte("damage"), 0o600))
	}
}

func TestARewindAvoidsADamagedArchiveWhichIsThenRepaired(t *testing.T) {
	scenario(t, steps{recorded}, func(e *env) {
		e.damageArchive(e.a, "deltas/*")
		expect(e, e.a, api.OpRewindTo, api.RewindToRequest{Service: "db", When: "good"}, "rewound.point.node=b", "rewound.undo=before-rewind-1")
		e.awaitFile(e.a, "good")
		e.awaitStatus(e.a, "alarms[rewind-damaged].text~repaired from b", "!services[db].archives.damage~", "services[db].archives[a].state=recording")
		s := expect(e, e.a, api.OpRewindOpen, api.OpenRequest{PointQuery: atBookmark})
		e.equal("the file in the repaired archive", read(e.a, s.Paths["data"]+"/file"), "good")
	})
}

func TestDamageOnAllNodesStopsNoServiceAndPassesNoBackup(t *testing.T) {
	scenario(t, steps{recorded}, func(e *env) {
		e.damageArchive(e.a, "data/*/*")
		e.damageArchive(e.b, "data/*/*")
		expect(e, e.a, api.OpRewindTo, api.RewindToRequest{Service: "db", When: "good"}, refused("damaged")...)
		e.awaitStatus(e.a, "services[db].epoch=1", "alarms[rewind-damaged].text~could not be repaired")
		e.OnProgram("backup", func(c bubble.Call) (int, string) { // ignores its read error
			var job sandbox.Backup
			json.Unmarshal([]byte(c.Input), &job)
			e.b.ReadFile(job.Volumes[0].Source + "/file")
			return 0, ""
		})
		backup := api.VolumeBackupRequest{JobRequest: api.JobRequest{Service: "db", When: "good", Node: "b"}, Name: "tape"}
		expect(e, e.a, api.OpVolumeBackup, backup, fails(api.CodeFailed, "damaged")...)
	})
}

func TestAReadWaitsForARepairFromTheOtherSite(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume, withRewind)}, func(e *env) {
		await(e, e.a, api.OpRewindList, archivesOfDB, "nodes[a].state=recording", "nodes[x].state=recording")
		write("good")(e)
		bubble.Do(e.a, api.OpRewindMark, api.MarkRequest{Service: "db", Name: "good"})
		write("bad")(e)
		e.awaitFile(e.x, "bad")
		e.damageArchive(e.x, "data/0/1") // the first content, which the replica no longer has
		s := expect(e, e.x, api.OpRewindOpen, api.OpenRequest{PointQuery: atBookmark})
		e.equal("the file in the snapshot", read(e.x, s.Paths["data"]+"/file"), "good")
		e.awaitStatus(e.x, "alarms[rewind-damaged].text~at site paris")
	})
}

func TestTheOnlyCopyOfARestorePointIsNotClosedByAccident(t *testing.T) {
	scenario(t, steps{recorded, do(api.OpRewindOpen, api.OpenRequest{PointQuery: atBookmark})}, func(e *env) {
		discard := api.Order{Discard: []string{"db"}}
		short := e.Spec(header + block("db", "a b", withVolume, "rewind {\nmin_free = \"1MiB\"\nkeep = \"1s\"\n}"))
		bubble.Do(e.a, api.OpApply, api.ApplyRequest{Order: discard, Text: short})
		time.Sleep(15 * time.Second)
		expect(e, e.a, api.OpRewindClose, api.CloseRequest{Service: "db"}, refused("only copy")...)
		expect(e, e.a, api.OpRewindTo, api.RewindToRequest{Service: "db", When: "good", NoUndo: true}, "rewound.files=1", "!rewound.undo~before")
		e.awaitFile(e.b, "good")
		expect(e, e.a, api.OpRewindClose, api.CloseRequest{Order: discard, Service: "db"}, "point.bookmark=good")
	})
}

func TestEveryArchiveHasABookmarkWhenTheCommandReturns(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume, withRewind)}, func(e *env) {
		await(e, e.a, api.OpRewindList, archivesOfDB, "nodes[a].state=recording", "nodes[x].state=recording")
		time.Sleep(5 * time.Second) // idle recorders poll less often
		expect(e, e.a, api.OpRewindMark, api.MarkRequest{Service: "db", Name: "good"}, "!not_recording~")
		expect(e, e.x, api.OpRewindList, api.RewindQuery{Service: "db", Local: true}, "nodes[x].bookmarks[x].bookmark=good")
	})
}

func TestAnOlderBlockFromTheOtherSiteDoesNotDeleteAnArchive(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), write("good"), atLyon}, func(e *env) {
		newer := e.Spec(header + block("db", "a b", withVolume, toLyon, withRewind))
		without := e.Spec(header + block("db", "a b", withVolume, toLyon))
		for _, text := range []string{newer, without} { // paris has seen the same text before
			bubble.Do(e.x, api.OpApply, api.ApplyRequest{Order: api.Order{Discard: []string{"db"}}, Text: text})
			time.Sleep(3 * time.Second)
		}
		e.Isolate(e.x)
		e.x.Apply(newer)
		await(e, e.x, api.OpRewindList, archivesOfDB, "nodes[x].state=recording")
		bubble.Do(e.x, api.OpRewindMark, api.MarkRequest{Service: "db", Name: "good"})
		killLyon(e)
		expect(e, e.a, api.OpSiteFailover, lyonIsOff)
		e.Heal()
		e.x.Start()
		e.awaitStatus(e.x, "alarms[site-spec].text~could delete restore points")
		e.Until("a node at paris accepts a write", func() bool { return e.a.WriteFile(dataFile, "later") == nil || e.b.WriteFile(dataFile, "later") == nil })
		e.awaitFile(e.x, "later")

		e.a.Apply(newer)
		e.awaitStatus(e.x, "!alarms.code=site-spec")
		expect(e, e.x, api.OpRewindList, archivesOfDB, "nodes[x].bookmarks[x].bookmark=good")

		bubble.Do(e.a, api.OpApply, api.ApplyRequest{Order: api.Order{Discard: []string{"db"}}, Text: without})
		e.Until("the confirmed change deletes the archive", func() bool {
			_, err := os.Stat(e.x.Path("$DIR/.hanode-db.rewind/format"))
			return os.IsNotExist(err)
		})
	})
}

func TestAServiceThatReturnsWithoutARewindBlockLeavesItsArchive(t *testing.T) {
	scenario(t, steps{recorded}, func(e *env) {
		bubble.Do(e.a, api.OpApply, api.ApplyRequest{Text: e.Spec(header), Remove: []string{"db"}})
		db(withVolume)(e)
		time.Sleep(10 * time.Second)
		db(withVolume, withRewind)(e)
		await(e, e.a, api.OpRewindList, archivesOfDB, "nodes[a].state=recording", "nodes[b].bookmarks[b].bookmark=good")
		s := expect(e, e.a, api.OpRewindOpen, api.OpenRequest{PointQuery: atBookmark})
		e.equal("the file in the snapshot", read(e.a, s.Paths["data"]+"/file"), "good")
	})
}
