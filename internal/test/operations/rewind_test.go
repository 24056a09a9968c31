package operations

import (
	"encoding/json"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/internal/test/bubble"
)

var (
	atBookmark   = api.PointQuery{Service: "db", When: "good"}
	atNothing    = api.PointQuery{Service: "db", When: "nope"}
	archivesOfDB = api.RewindQuery{Service: "db"}
	drillOnA     = api.DrillRequest{JobRequest: api.JobRequest{Service: "db", Node: "a"}}
)

const (
	withDrill  = `drill { every = "0s" }`
	withBackup = "backup \"tape\" {\nexec = [\"/bin/true\"]\nevery = \"0s\"\n}"
)

// recorded runs db with a file that was "good" at the bookmark of that name, and is "bad" now.
func recorded(e *env) {
	db(withVolume, withRewind, withBackup)(e)
	await(e, e.a, api.OpRewindList, archivesOfDB, "nodes[a].state=recording", "nodes[b].state=recording")
	write("good")(e)
	bubble.Do(e.a, api.OpRewindMark, api.MarkRequest{Service: "db", Name: "good"})
	time.Sleep(time.Second)
	write("bad")(e)
	time.Sleep(2 * time.Second)
}

var rewindRows = map[string]row{
	"rewind list": {
		given:    steps{recorded},
		request:  archivesOfDB,
		refusals: []refusal{{api.RewindQuery{Service: "nope"}, noService}},
		success:  want{"nodes[a].state=recording", "nodes[b].bookmarks[b].bookmark=good", "nodes[a].ranges.diverged=false"},
		then:     until("services[db].archives[a].state=recording", "services[db].archives[b].state=recording"),
		noQuorum: want{"nodes[a].bookmarks[a].bookmark=good", "nodes[b].state=unknown"},
	},
	"rewind resolve": {
		given:   steps{recorded},
		request: atBookmark,
		refusals: []refusal{{atNothing, notFound("nope")}, {api.PointQuery{Service: "db", When: "1h ago"}, notFound()},
			{api.PointQuery{Service: "db", When: "now", Timezone: "Nope"}, misuse("Nope")}},
		success:  want{"node=a", "bookmark=good", "position.epoch=1"},
		noQuorum: want{"bookmark=good"},
	},
	"rewind mark": {
		given:    steps{recorded},
		request:  api.MarkRequest{Service: "db", Name: "second"},
		refusals: []refusal{{api.MarkRequest{Service: "db", Name: "not a name"}, misuse()}},
		success:  want{"bookmark=second", "!not_recording~"},
		effect:   shows(api.OpRewindResolve, api.PointQuery{Service: "db", When: "second"}, "bookmark=second"),
		noQuorum: refused("not running"),
	},
	"rewind find": {
		given:   steps{recorded},
		request: api.FindQuery{Service: "db", Path: "file"},
		refusals: []refusal{{api.FindQuery{Service: "db", Volume: "nope", Path: "file"}, notFound("nope")},
			{api.FindQuery{Service: "db", Path: "../file"}, misuse()}},
		success:  want{"volume=data", "exists=true", "changes.change=modified", "changes.size_bytes=4"},
		noQuorum: want{"changes.change=modified"},
	},
	"rewind open": {
		given:    steps{recorded},
		request:  api.OpenRequest{PointQuery: atBookmark},
		refusals: []refusal{{api.OpenRequest{PointQuery: atNothing}, notFound("nope")}},
		success:  want{"point.bookmark=good", "writable=false", "until~2000-01-01T04:00"},
		effect:   shows(api.OpRewindList, archivesOfDB, "nodes[a].snapshots.id~"),
		then: func(e *env) {
			e.equal("the file in the snapshot", read(e.a, e.answer.(*api.OpenSnapshot).Paths["data"]+"/file"), "good")
		},
		noQuorum: want{"point.bookmark=good"},
	},
	"rewind close": {
		given:    steps{recorded, do(api.OpRewindOpen, api.OpenRequest{PointQuery: atBookmark})},
		request:  api.CloseRequest{Service: "db"},
		refusals: []refusal{{api.CloseRequest{Service: "db", ID: "nope"}, notFound("nope")}},
		success:  want{"point.bookmark=good"},
		effect:   shows(api.OpRewindList, archivesOfDB, "!nodes.snapshots.id~"),
		noQuorum: want{"point.bookmark=good"},
	},
	"rewind restore": {
		given:    steps{recorded},
		request:  func(e *env) any { return api.RestoreRequest{PointQuery: atBookmark, Path: "file", To: e.Dir} },
		refusals: []refusal{{api.RestoreRequest{PointQuery: atBookmark, Path: "file", To: "relative"}, misuse("absolute")}},
		success:  want{"files=1", "bytes=4"},
		effect:   plainFile("$DIR/file", "good"),
		noQuorum: want{"files=1"},
	},
	"rewind fetch": {
		given:    steps{recorded},
		request:  api.ArchiveFetch{Service: "db"},
		refusals: []refusal{{api.ArchiveFetch{Service: "nope"}, noService}, {api.ArchiveFetch{Service: "db", Data: []byte("x")}, refused("recorder")}},
		success:  want{"data~"},
		noQuorum: want{"data~"},
	},
	"rewind to": {
		given:   steps{recorded},
		request: api.RewindToRequest{Service: "db", When: "good"},
		refusals: []refusal{{api.RewindToRequest{Service: "db", When: "nope"}, notFound("nope")},
			{api.RewindToRequest{Order: stale, Service: "db", When: "good"}, moved}},
		plan:    want{"plan.rewind.changed_files=1", "plan.rewind.point.bookmark=good"},
		success: want{"rewound.files=1", "!rewound.missing~"},
		effect:  func(e *env) bool { return read(e.a, dataFile) == "good" && e.RunsOn("db") == "a" },
		then: func(e *env) {
			e.awaitFile(e.b, "good")
			settled(e)
			undo := api.RewindToRequest{Service: "db", When: e.answer.(*api.Outcome).Rewound.Undo, Node: "b"}
			await(e, e.b, api.OpRewindResolve, api.PointQuery{Service: "db", When: undo.When})
			expect(e, e.a, api.OpRewindTo, undo, "rewound.point.node=b")
			e.equal("the node after the undo", e.RunsOn("db"), "b")
			e.awaitFile(e.a, "bad")
		},
		noQuorum: needsQuorum,
	},
	"drill run": {
		given:   steps{db(withDrill, withCheck)},
		request: api.DrillRequest{JobRequest: api.JobRequest{Service: "db"}},
		refusals: []refusal{{api.DrillRequest{JobRequest: api.JobRequest{Service: "db", Node: "w"}}, misuse("choose a or b")},
			{api.DrillRequest{JobRequest: drillOnA.JobRequest, From: map[string]string{"nope": "/"}}, notFound("nope")}},
		plan:     want{"plan.order=run the drill of db on b"},
		success:  want{"job.result=succeeded", "job.node=b", "job.by=root", "!text~no standby was tested"},
		effect:   ran("drill", 1),
		then:     until("services[db].jobs.last_success.node=b"),
		noQuorum: needsQuorum,
	},
	"drill stop": {
		given:    steps{db(withDrill, withCheck), endlessDrill},
		request:  api.JobStopRequest{Service: "db"},
		refusals: []refusal{{api.JobStopRequest{Service: "nope"}, noService}, {api.JobStopRequest{Service: "db", Backup: "nope"}, notFound("nope")}},
		plan:     want{"plan.order=stop the drill of db on a"},
		success:  want{"text=the drill of db was stopped on a"},
		effect:   shows(api.OpJobReports, api.JobQuery{Local: true}, "reports.result=interrupted", "reports.reason=stopped by root"),
		noQuorum: want{"text=the drill of db was stopped on a"},
	},
	"drill list": {
		given: steps{db(withDrill, withCheck), do(api.OpDrillRun, drillOnA), func(e *env) {
			e.awaitStatus(e.b, "services[db].jobs.last_success.node=a") // until then, b would leave the drill to a
			e.failOn("b", "drill", "corrupt index")
			expect(e, e.a, api.OpDrillRun, api.DrillRequest{JobRequest: api.JobRequest{Service: "db"}}, fails(api.CodeFailed, "failed on b")...)
		}, until("services[db].jobs.failing=true", "alarms.code="+alarm.JobFailed.Code)},
		request:  api.JobQuery{Service: "db"},
		refusals: []refusal{{api.JobQuery{Service: "nope"}, noService}},
		success:  want{"reports[a].result=succeeded", "reports[b].result=failed", "!missing~"},
		noQuorum: want{"reports[a].result=succeeded", "missing=b"},
	},
	"volume backup": {
		given: steps{recorded, func(e *env) {
			e.OnProgram("backup", func(c bubble.Call) (int, string) {
				var job sandbox.Backup
				if err := json.Unmarshal([]byte(c.Input), &job); err != nil {
					return 1, err.Error()
				}
				return 0, "saved " + read(e.b, job.Volumes[0].Source+"/file") + "\n"
			})
		}},
		request:  api.VolumeBackupRequest{JobRequest: api.JobRequest{Service: "db", When: "good"}, Name: "tape"},
		refusals: []refusal{{api.VolumeBackupRequest{JobRequest: drillOnA.JobRequest, Name: "nope"}, notFound("choose tape")}},
		plan:     want{"plan.order~on b, at the restore point"},
		success:  want{"job.result=succeeded", "job.node=b", "job.output=saved good"},
		effect:   ran("backup", 1),
		then: func(e *env) {
			latest := api.VolumeBackupRequest{JobRequest: api.JobRequest{Service: "db"}, Name: "tape"}
			expect(e, e.b, api.OpVolumeBackup, latest, "job.output=saved bad")
			expect(e, e.a, api.OpRewindList, archivesOfDB, "!nodes.snapshots.id~")
		},
		noQuorum: needsQuorum,
	},
}

func endlessDrill(e *env) {
	e.OnProgram("drill", func(c bubble.Call) (int, string) {
		<-c.Context.Done()
		return 1, ""
	})
	go bubble.Try(e.a, api.OpDrillRun, drillOnA)
	e.awaitStatus(e.a, "services[db].jobs.running.node=a")
}
