package operations

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const (
	withLogs     = `volume "logs" { path = "$DIR/logs" }`
	hourlyBackup = "backup \"offsite\" {\nexec = [\"/bin/true\"]\nevery = \"1h\"\n}"
)

var startRestored = api.ServiceRequest{Service: "db", Action: api.ActionStart}

// totalLoss replaces paris with a cluster that is restored on an empty machine.
func totalLoss(e *env) {
	var backup bytes.Buffer
	e.Must(api.OpBackup.Call(e.Context(), e.a.Client, &backup))
	e.Must(os.WriteFile(e.Dir+"/backup", backup.Bytes(), 0o600))
	e.Kill(e.paris...)
	e.a, _ = e.Restore("a", e.Dir+"/backup")
	e.Must(os.MkdirAll(e.a.Path("$DIR"), 0o755))
	e.awaitStatus(e.a, "cluster.quorum=true", "alarms[volume].text~hanode volume adopt db/data")
}

func joinOthers(e *env) {
	e.b = e.Join("b", bubble.Do(e.a, api.OpTokenCreate, api.TokenRequest{Role: "node", TTLMs: hour}).Token)
	e.w = e.Join("w", bubble.Do(e.a, api.OpTokenCreate, api.TokenRequest{Role: "witness", TTLMs: hour}).Token)
	time.Sleep(10 * time.Second)
}

// unpack creates a directory with one file, and returns the request that adopts it.
func (e *env) unpack(m *bubble.Machine, volume, dir string) api.VolumeRequest {
	e.Must(os.MkdirAll(m.Path(dir), 0o755))
	e.Must(os.WriteFile(m.Path(dir)+"/file", []byte("restored"), 0o600))
	return api.VolumeRequest{Action: api.VolumeAdopt, Service: "db", Volume: volume, Dir: m.Path(dir)}
}

func TestARestoredServiceWaitsForTheFilesOfAllVolumes(t *testing.T) {
	for _, nodes := range []string{"a b", "b a"} {
		scenario(t, steps{running(block("db", nodes, withVolume, withLogs, withRewind, hourlyBackup)), totalLoss, joinOthers}, func(e *env) {
			starts, backups := len(e.Calls("start")), len(e.Calls("backup"))
			expect(e, e.b, api.OpVolume, e.unpack(e.b, "data", "$DIR/unpacked"), refused("starts from the data on a")...)
			expect(e, e.a, api.OpVolume, e.unpack(e.a, "logs", "$DIR/logs"), "next~adopt db/data")
			expect(e, e.b, api.OpService, startRestored, refused("hanode volume adopt db/data")...)
			expect(e, e.b, api.OpForce, api.ForceRequest{Service: "db", To: "b", AcceptLoss: true}, refused("b has no usable data")...)
			e.awaitStatus(e.b, "!services[db].in_sync~", "!services.volumes.copies.state=all")
			expect(e, e.b, api.OpVolume, api.VolumeRequest{Action: api.VolumeStatus, Service: "db"}, "!in_sync~", "!nodes.state=all")
			e.equal("starts", len(e.Calls("start")), starts)
			e.equal("backups", len(e.Calls("backup")), backups)

			expect(e, e.a, api.OpVolume, e.unpack(e.a, "data", "$DIR/db"), "next=hanode service start db")
			expect(e, e.a, api.OpService, startRestored)
			e.awaitStatus(e.a, "services[db].protection=protected", "services.jobs.last.result=succeeded", "!alarms.code=volume")
			e.equal("the files on b", read(e.b, dataFile)+read(e.b, "$DIR/logs/file"), "restoredrestored")
			expect(e, e.a, api.OpVolume, e.unpack(e.a, "data", "$DIR/again"), refused("already has the volume")...)
		})
	}
}

func TestARestoredServiceUsesADiskThatIsMountedLater(t *testing.T) {
	scenario(t, steps{db(withVolume, withLogs), write("survived"), totalLoss}, func(e *env) {
		e.Must(os.Rename(e.Dir+"/.hanode-db", e.a.Path("$DIR/.hanode-db")))
		expect(e, e.a, api.OpVolume, e.unpack(e.a, "logs", "$DIR/unpacked"), refused("from the same backup")...)
		e.Must(os.Rename(e.Dir+"/.hanode-logs", e.a.Path("$DIR/.hanode-logs")))
		expect(e, e.a, api.OpService, startRestored)
		e.awaitFile(e.a, "survived")
	})
}

// oldDiskOnB gives the new b the replica that the old one had.
func oldDiskOnB(e *env) {
	e.Kill(e.b)
	const backing = "$DIR/.hanode-db"
	e.Must(os.RemoveAll(e.b.Path(backing)))
	e.Must(os.Remove(e.b.StateDir + "/volumes/db.json"))
	e.Must(os.Rename(e.paris[1].Path(backing), e.b.Path(backing)))
	e.b.Start()
	time.Sleep(5 * time.Second)
}

func TestABackupDoesNotOverwriteAReplicaThatSurvived(t *testing.T) {
	given := steps{db(withVolume), write("newer"), func(e *env) { e.awaitFile(e.b, "newer") }, totalLoss, joinOthers, oldDiskOnB}
	scenario(t, given, func(e *env) {
		expect(e, e.a, api.OpService, startRestored, refused("the replica on b")...)
		expect(e, e.a, api.OpVolume, e.unpack(e.a, "data", "$DIR/db"))
		expect(e, e.a, api.OpService, startRestored)
		e.awaitStatus(e.b, "alarms.code=replica-held")
		e.equal("the file on b", read(e.b, dataFile), "newer")
	})
	scenario(t, given, func(e *env) {
		expect(e, e.a, api.OpForce, api.ForceRequest{Service: "db", To: "b", AcceptLoss: true})
		expect(e, e.a, api.OpService, startRestored)
		e.awaitFile(e.a, "newer")
	})
}

func TestARestoredSiteWithoutDataGetsItFromTheOtherSite(t *testing.T) {
	replicated := func(e *env) { e.awaitFile(e.x, "at lyon") }
	scenario(t, steps{linked, shared(withVolume), write("at lyon"), replicated, totalLoss, joinOthers}, func(e *env) {
		expect(e, e.x, api.OpSiteFailover, api.SiteMoveRequest{All: true, VerifiedOff: []string{"paris"}})
		expect(e, e.x, api.OpSiteRemove, api.SiteRequest{Site: "paris"})
		token := bubble.Do(e.x, api.OpSiteInvite, api.SiteRequest{Site: "paris", TTLMs: hour}).Token
		bubble.Do(e.a, api.OpSiteJoin, api.SiteRequest{Token: token})
		e.awaitFile(e.a, "at lyon")
		expect(e, e.a, api.OpService, startRestored)
		e.awaitStatus(e.x, "services[db].remote.state=in-sync")
		expect(e, e.x, api.OpSiteFailback, api.SiteMoveRequest{All: true})
		e.awaitStatus(e.a, "services[db].site=paris", "services[db].protection=protected")
	})
}

func TestCommandsForOneVolumeLeaveTheOtherInTheSet(t *testing.T) {
	scenario(t, steps{running(block("db", "b a", withVolume, withLogs)), disconnectA}, func(e *env) {
		e.Must(e.b.WriteFile("$DIR/logs/lost", "log"))
		e.Must(e.b.WriteFile("$DIR/logs/invoice", "4711"))
		killB(e)
		connectA(e)
		bubble.Do(e.a, api.OpForce, forceToA(e))
		e.b.Start()
		settled(e)
		set := await(e, e.a, api.OpVolume, listSets, "text~db/data, db/logs").Sets[0].Set
		try := func(action, volume, file string, w ...string) {
			e.Helper()
			expect(e, e.a, api.OpVolume, api.VolumeRequest{Action: action, Service: "db", Volume: volume, Set: set, File: file, Dir: e.Dir,
				Merge: &api.MergeChoices{Policy: "both"}}, w...)
		}
		try(api.VolumeRestore, "data", "invoice", fails(api.CodeFailed, "does not contain")...)
		try(api.VolumeRestore, "logs", "lost", "next~discard db/logs")
		e.equal("the restored file is that of logs", plainFile("$DIR/lost", "log")(e), true)
		try(api.VolumeMerge, "data", "", "text~also contains writes to db/logs", "next~merge db/logs")
		try(api.VolumeDiscard, "data", "", "text~keeps its writes to db/logs")
		try(api.VolumeDiscard, "data", "", notFound("no writes to db/data")...)
		expect(e, e.a, api.OpVolume, listSets, "!sets.files.volume=data", "sets.kept_bytes=7", "next~merge db/logs")
		e.awaitStatus(e.a, "services.volumes.set_aside.bytes=7", "alarms.code=divergent")
		try(api.VolumeRestore, "logs", "invoice")
		try(api.VolumeMerge, "logs", "", "merged.changes.paths=invoice", "!text~also contains")
		try(api.VolumeDiscard, "logs", "")
		expect(e, e.a, api.OpVolume, listSets, "!sets.node~")
	})
}

func TestEditsOfVolumeBlocksNeverEmptyAVolume(t *testing.T) {
	scenario(t, steps{db(withVolume), write("kept"), db(withLogs, withVolume)}, func(e *env) {
		apply := func(w want, lines ...string) {
			e.Helper()
			expect(e, e.a, api.OpApply, api.ApplyRequest{Text: e.Spec(header + block("db", "a b", lines...))}, w...)
		}
		e.awaitFile(e.b, "kept")
		apply(want{"text~no changes"}, withLogs, withVolume)
		renamed, moved := strings.Replace(withLogs, "logs", "wal", 1), strings.Replace(withLogs, "/logs", "/wal", 1)
		apply(refused("cannot be renamed"), withVolume, renamed)
		apply(refused("set backing = "), withVolume, moved)
		db(withVolume)(e)
		for line, remedy := range map[string]string{renamed: "volume release db/logs", moved: "set backing = "} {
			_, err := bubble.Try(e.a, api.OpApply, api.ApplyRequest{Text: e.Spec(header + block("db", "a b", withVolume, line))})
			if problems := encode(api.AsError(err)); !strings.Contains(problems, remedy) || strings.Contains(problems, "mv ") {
				e.Errorf("%s: got %s, want the remedy %q", line, problems, remedy)
			}
		}
	})
}

func TestTheOnlyArchiveDoesNotLeaveUnnoticed(t *testing.T) {
	scenario(t, steps{db(withVolume, "rewind {\nmin_free = \"1MiB\"\nnodes = [\"b\"]\n}"), write("x")}, func(e *env) {
		await(e, e.a, api.OpRewindList, archivesOfDB, "nodes[b].ranges.first~")
		only := refused("b has restore points of db that no other")
		expect(e, e.a, api.OpMemberRemove, api.MemberRequest{Name: "b"}, only...)
		expect(e, e.a, api.OpApply, api.ApplyRequest{Text: e.Spec(header + block("db", "a", withVolume, withRewind))}, only...)
		killB(e)
		expect(e, e.a, api.OpMemberRemove, api.MemberRequest{Name: "b"}, refused("archive on b could not be examined")...)
		expect(e, e.a, api.OpMemberRemove, api.MemberRequest{Order: api.Order{Discard: []string{"db"}}, Name: "b"})
	})
}
