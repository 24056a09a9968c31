package operations

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
	"github.com/hanode/hanode/replication/resync"
)

var (
	dbData        = api.VolumeRequest{Service: "db", Volume: "data"}
	replicaOnA    = api.VolumeRequest{Service: "db", Node: "a"}
	replicaOnB    = api.VolumeRequest{Service: "db", Node: "b"}
	listSets      = api.VolumeRequest{Service: "db", Action: api.VolumeDivergent}
	unknownVolume = refusal{api.VolumeRequest{Service: "db", Volume: "nope"}, notFound("no volume nope")}
	activeReplica = refusal{replicaOnB, refused("b has the authoritative replica")}
	noSuchSet     = api.VolumeRequest{Service: "db", Set: "nope", File: "lost"}

	connectA     = do(api.OpVolume, api.VolumeRequest{Service: "db", Action: api.VolumeConnect})
	replicaState = want{"active=b", "in_sync=a", "nodes[a].role=standby", "nodes[a].state=all", "nodes[b].role=active",
		"nodes[b].volumes[data].mode=sync", "nodes[b].volumes[data].write_bytes=6"}
	replicaUnknown = want{"nodes[b].role=", "nodes[b].why=it is unreachable"}
)

const backingFile = "$DIR/.hanode-db/tree/file"

// standbyOnA runs db on b, with a file that both nodes have.
func standbyOnA(e *env) {
	running(block("db", "b a", withVolume))(e)
	e.Must(e.b.WriteFile(dataFile, "shared"))
	e.awaitFile(e.a, "shared")
}

func disconnectA(e *env) { writeWithoutA(e, "$DIR/db/lost") }

func writeWithoutA(e *env, path string) {
	bubble.Do(e.a, api.OpVolume, api.VolumeRequest{Service: "db", Action: api.VolumeDisconnect})
	e.Must(e.b.WriteFile(path, "only on b"))
	e.awaitStatus(e.a, "!services[db].in_sync=a")
}

func corruptA(e *env) { e.Must(os.WriteFile(e.a.Path(backingFile), []byte("rotten"), 0)) }

func repairedOnA(e *env) {
	connectA(e)
	settled(e)
	e.awaitFile(e.a, "shared")
}

// lostWrites kills b when it has a file that a is missing.
func lostWrites(e *env) { loseFile(e, "$DIR/db/lost") }

func loseFile(e *env, path string) {
	standbyOnA(e)
	writeWithoutA(e, path)
	killB(e)
	connectA(e)
}

func forceToA(e *env) api.ForceRequest {
	r := api.ForceRequest{Order: api.Order{Plan: true}, Service: "db", To: "a", AcceptLoss: true, VerifiedOff: []string{"b"}}
	plan := bubble.Do(e.a, api.OpForce, r).Plan
	r.Order, r.Loses = api.Order{Discard: plan.Discard}, plan.Risk
	return r
}

// diverged runs db on a, and leaves the file "lost" in a divergent set on b.
func diverged(e *env) {
	lostWrites(e)
	rejoinWithSet(e)
}

func rejoinWithSet(e *env) {
	bubble.Do(e.a, api.OpForce, forceToA(e))
	e.awaitRunning("db", "a")
	e.b.Start()
	settled(e)
	e.saved = await(e, e.a, api.OpVolume, listSets, "sets.node=b").Sets[0].Set
}

func onSet(r api.VolumeRequest) func(*env) any {
	return func(e *env) any {
		request := r
		request.Service, request.Set, request.Dir = "db", e.saved, e.a.Path(r.Dir)
		return request
	}
}

var volumeRows = map[string]row{
	"volume status": {
		given:    steps{standbyOnA},
		request:  dbData,
		refusals: []refusal{unknownVolume, {api.VolumeRequest{Service: "nope"}, notFound("nope")}},
		success:  replicaState,
		noQuorum: replicaUnknown,
	},
	"volume:status": {
		given:    steps{standbyOnA},
		request:  dbData,
		refusals: []refusal{unknownVolume},
		plan:     replicaState,
		success:  replicaState,
		noQuorum: replicaUnknown,
	},
	"volume:verify": {
		given:    steps{standbyOnA, corruptA},
		request:  dbData,
		refusals: []refusal{unknownVolume},
		plan:     want{"plan=true"},
		success:  want{"verified[a].differences.path~file"},
		noQuorum: fails(api.CodeFailed, "cannot verify volume db/data"),
	},
	"volume:resync": {
		given:    steps{standbyOnA, disconnectA, corruptA},
		request:  replicaOnA,
		refusals: []refusal{activeReplica},
		plan:     want{"plan=true", "risk.verdict=unknown"},
		success:  want{"decision~D-"},
		effect:   shows(api.OpDecisions, 0, "kind=volume-resync"),
		then:     repairedOnA,
		noQuorum: refused("only reachable consistent replica"),
	},
	"volume:replace": {
		given:    steps{standbyOnA, disconnectA, corruptA},
		request:  replicaOnA,
		refusals: []refusal{activeReplica},
		plan:     want{"plan=true", "risk.verdict=unknown"},
		success:  want{"decision~D-"},
		effect:   plainFile(backingFile, ""),
		then:     repairedOnA,
		noQuorum: refused("only reachable consistent replica"),
	},
	"volume:disconnect": {
		given:    steps{standbyOnA},
		request:  replicaOnA,
		refusals: []refusal{activeReplica},
		plan:     want{"plan=true"},
		success:  want{"decision~D-"},
		effect:   inStatus("alarms.code=" + alarm.Disconnected.Code),
		then: func(e *env) {
			e.Must(e.b.WriteFile(dataFile, "newer"))
			e.awaitStatus(e.a, "!services[db].in_sync=a", "services[db].protection=degraded", "alarms.code=standby-behind")
			e.equal("the file on a", read(e.a, dataFile), "shared")
		},
		noQuorum: needsQuorum,
	},
	"volume:connect": {
		given:    steps{standbyOnA, disconnectA},
		request:  replicaOnA,
		refusals: []refusal{activeReplica},
		plan:     want{"plan=true"},
		success:  want{"decision~D-"},
		effect:   inStatus("!alarms.code=" + alarm.Disconnected.Code),
		then:     func(e *env) { settled(e); e.equal("the file on a", read(e.a, "$DIR/db/lost"), "only on b") },
		noQuorum: needsQuorum,
	},
	"volume:adopt": {
		given: steps{func(e *env) {
			e.Spec(withVolume) // skips the test without root
			e.Must(os.Mkdir(e.Dir+"/db", 0o755))
			e.Must(os.WriteFile(e.Dir+"/db/file", []byte("old"), 0o600))
		}, paris},
		request:  onSet(api.VolumeRequest{Volume: "data", Dir: "$DIR/db"}),
		refusals: []refusal{{dbData, misuse("--from")}, {onSet(api.VolumeRequest{Volume: "data", Dir: "db"}), misuse("absolute")}},
		plan:     want{"plan=true", "text~1 file"},
		success:  want{"decision~D-", "next~list a first"},
		effect:   plainFile(backingFile, "old"),
		then:     func(e *env) { db(withVolume)(e); e.awaitFile(e.b, "old") },
		noQuorum: needsQuorum,
	},
	"volume:release": {
		given: steps{db(withVolume), write("kept"), func(e *env) {
			expect(e, e.a, api.OpVolume, api.VolumeRequest{Action: api.VolumeRelease, Service: "db", Volume: "data"},
				refused("the spec still has this volume")...)
		}, stopDB, do(api.OpApply, api.ApplyRequest{Text: header, Remove: []string{"db"}})},
		request:  dbData,
		refusals: []refusal{{unknownVolume.request, refused("never had this volume")}},
		plan:     want{"plan=true", "text~plain directory"},
		success:  want{"decision~D-"},
		effect:   plainFile(dataFile, "kept"),
		noQuorum: needsQuorum,
	},
	"volume:divergent": {
		given:    steps{diverged},
		request:  dbData,
		refusals: []refusal{unknownVolume},
		plan:     want{"sets.node=b"},
		success:  want{"sets[b].files.paths~lost", "sets[b].kept_bytes=9", "!sets.node=a"},
		then:     until("services.volumes.set_aside.member=b", "services.volumes.set_aside.acknowledged=true", "alarms.code="+alarm.Divergent.Code),
		noQuorum: want{"unknown_nodes=b"},
	},
	"volume:divergent-diff": {
		given:    steps{diverged},
		request:  onSet(api.VolumeRequest{}),
		refusals: []refusal{{noSuchSet, notFound("nope")}},
		plan:     want{"sets[b].files.paths~lost"},
		success:  want{"sets[b].files.paths~lost", "sets[b].files.now=gone"},
		noQuorum: fails(api.CodeFailed, "b is unreachable"),
	},
	"volume:divergent-restore": {
		given:    steps{diverged},
		request:  onSet(api.VolumeRequest{File: "lost", Dir: "$DIR"}),
		refusals: []refusal{{noSuchSet, notFound("nope")}},
		plan:     want{"plan=true"},
		success:  want{"text~lost"},
		effect:   plainFile("$DIR/lost", "only on b"),
		noQuorum: fails(api.CodeFailed, "b is unreachable"),
	},
	"volume:divergent-merge": {
		given:    steps{diverged},
		request:  onSet(api.VolumeRequest{Merge: &api.MergeChoices{Policy: "both"}}),
		refusals: []refusal{{noSuchSet, notFound("nope")}},
		plan:     want{"plan=true", "merged.changes.paths=lost", "merged.changes.verdict=both"},
		success:  want{"text~1 resolved", "merged.open=0"},
		effect: func(e *env) bool {
			// A merge uses system calls, which reach only the bare mount point. It takes that for a new directory,
			// and so reports a conflict.
			found, _ := filepath.Glob(e.Dir + "/db/lost*")
			return len(found) == 1 && plainFile(found[0], "only on b")(e)
		},
		noQuorum: refused("db is not active on this node"),
	},
	"volume:divergent-discard": {
		given:    steps{diverged},
		request:  onSet(api.VolumeRequest{}),
		refusals: []refusal{{noSuchSet, notFound("nope")}},
		plan:     want{"plan=true"},
		success:  want{"decision~D-"},
		effect:   shows(api.OpVolume, listSets, "!sets.node~"),
		noQuorum: fails(api.CodeFailed, "b is unreachable"),
	},
	"volume:divergent-read": {
		given:    steps{diverged, thirdNode, moveSetToA},
		request:  onSet(api.VolumeRequest{File: resync.ListingPart}),
		refusals: []refusal{{onSet(api.VolumeRequest{File: "../../state"}), notFound("does not exist")}},
		plan:     want{"piece.at=0"},
		success:  want{"piece.at=0", "!piece.size=0", "piece.data~"},
		noQuorum: want{"piece.data~"},
	},
}

func moveSetToA(e *env) {
	const sets = "$DIR/.hanode-db/divergent"
	e.Must(os.CopyFS(e.a.Path(sets), os.DirFS(e.b.Path(sets))))
}

func TestADisconnectedReplicaCanBeConnectedAfterItsPromotion(t *testing.T) {
	scenario(t, steps{standbyOnA, disconnectA, killB}, func(e *env) {
		bubble.Do(e.a, api.OpForce, forceToA(e))
		e.awaitRunning("db", "a")
		e.b.Start()
		bubble.Do(e.a, api.OpVolume, api.VolumeRequest{Action: api.VolumeConnect, Service: "db", Node: "a"})
		e.awaitStatus(e.a, "services[db].active=a", "services[db].protection=protected")
	})
}
