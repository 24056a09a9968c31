package volumes

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/server"
)

func TestAnActionReachesTheNodeOfItsReplica(t *testing.T) {
	try := action(t, api.VolumeDisconnect, db(files), onB)
	try("forwarded", request{Node: "b"}, `b.Action=disconnect`, bAnswers(api.VolumeAnswer{}))
	try("adoption is forwarded", request{Action: api.VolumeAdopt, Service: "new", Node: "b"}, `b.Action=adopt`,
		bAnswers(api.VolumeAnswer{}))
	try("unreachable", request{Node: "b"}, `unreachable`, Down("b"))
	try("remote node", request{Node: "x"}, `refused~node of site lyon (do: run the command on x`)
	try("unknown service", request{Service: "nope"}, `not-found~no service`)
	try("unknown volume", request{Volume: "nope"}, `not-found~no volume nope`)
	try("unknown action", request{Action: "polish"}, `usage~unknown volume action`)
	try("no data", request{}, `not-found~db has no volumes`, db())
	try("only regions", request{Action: api.VolumeResync}, `not-found~memory regions but no volumes`, db(Region))
	try("not set up", request{}, `failed~a is not a node of db`, NotSetUp)
	try("active node", request{}, `refused~authoritative replica*--node b`, onA)
	try("active node without its volume", request{}, `refused~volume is not available`, onA,
		EditReplica(func(r *Replica) { r.Leading = false }))
}

func TestAnActionIsLoggedBeforeItRuns(t *testing.T) {
	try := action(t, api.VolumeDisconnect, db(files), onB)
	r := request{Order: api.Order{Who: "alice", Reason: "new disk"}}
	try("done", r, `call=commit > call=disconnect true | Decision | log.Decision.Sentence~stops replicating*by alice: new disk`)
	try("plan", request{Order: Plan}, `Text~stops replicating | !call`)
	try("not logged", r, `no-quorum | !call`, FailCommit(1))
	try("failed", r, `failed~injected | log.Decision.Outcome=done > log.Decision.Outcome=failed`, Fail("disconnect"))
	try("the failure is not logged", r, `failed~injected | warning~shows it as done | log`, Fail("disconnect"), FailCommit(2))
	try("a promoted replica reconnects", request{Action: api.VolumeConnect}, `call=disconnect false | Text~resumes | log`,
		onA, keeps(disks.Kept{Off: true}))
	try("a disconnected replica is not rebuilt yet", request{Action: api.VolumeReplace, Order: Plan}, `Text~hanode volume connect db`,
		InSync("db", "b"), keeps(disks.Kept{Off: true}))
}

func TestStatus(t *testing.T) {
	try := action(t, api.VolumeStatus, db(files), onB, InSync("db", "b"))
	reports := func(st server.Status) Step { return EditReplica(func(r *Replica) { r.Server = st }) }
	here := request{Local: true}
	try("all nodes in the order of the spec", request{}, `call=refresh | !Text
		Nodes.Node=b > Nodes.Role=active > Nodes.State=all > Nodes.Node=a > Nodes.State=behind`, Spec(Block("db", "b a", files)),
		reports(server.Status{Role: "standby"}), bAnswers(api.VolumeAnswer{Nodes: []api.VolumeNode{{Node: "b", Role: "active"}}}))
	try("unreachable", request{}, `Nodes.Why=it is unreachable`, Down("b"))
	try("other site", here, `Text~another site owns | !Nodes.Node=b`, atLyon)
	try("outdated role", here, `!Nodes.Role | !Nodes.Why`, reports(server.Status{Role: "active"}))
	try("hung", here, `Nodes.Why~has not responded`, EditReplica(func(r *Replica) { r.Hung = true }))
	try("failed", here, `Nodes.Why=resync unfinished: disk full`,
		reports(server.Status{Inconsistent: "resync unfinished", Failed: "disk full"}))
	try("volumes and regions", here, `Nodes.Volumes.RateBytes=4096 | Nodes.Regions.AgeMs=5ms > Nodes.Regions.AgeMs=unknown`,
		reports(server.Status{Volumes: []server.Volume{{}}, Regions: []memory.Region{{Number: 1, AgeMs: 5}, {}}}))
}

func TestVerify(t *testing.T) {
	try := action(t, api.VolumeVerify, db(files, logs))
	compared := bAnswers(api.VolumeAnswer{Verified: []api.VerifiedCopy{{Member: "b", Volume: "data"}}})
	try("here", request{}, `Verified.Volume=data > Verified.Volume=logs | Verified.Differences.Path=f`, onB,
		EditReplica(func(r *Replica) { r.Verified.Differences = []resync.Difference{{Path: "f"}} }))
	try("plan for one volume", request{Order: Plan, Volume: "logs"}, `Text~db/logs on a | !Text~db/data | !call`, onB)
	try("on the standby", request{}, `b.Node=b | Verified.Member=b`, onA, compared)
	try("fails here", request{}, `failed~injected`, onB, Fail("verify"))
	try("fails on the standby", request{}, `failed~injected`, onA, compared, Fail("b volume"))
	try("unreachable", request{}, `unreachable~replica on b`, onA, Down("b"))
	try("not active", request{}, `refused~no reference replica`)
	try("not set up", request{}, `failed~a is not a node`, onB, NotSetUp)
	try("the active node", request{Node: "a"}, `refused~a is the active node`, onA)
	try("remote node", request{Node: "x"}, `refused~omit --node`, onA)
	try("other site", request{}, `refused~lyon owns`, db(files, logs, Remote), Away("db"))
}

var (
	outOfSync  = All(db(files), onB, InSync("db", "b"), Inventory("a 5", "b 9 active"))
	onlyCopy   = Inventory("a 9", "b")
	protected  = EditReplica(func(r *Replica) { r.Server.Own.Why = "it has newer writes" })
	rolledBack = All(atLyon, Inventory("a 5", "x 9 active"), func(e *Env) { e.Sites.Link.RolledBack = []string{"db"} })
	discard    = request{Order: api.Order{Discard: []string{"db"}}}
)

func TestResync(t *testing.T) {
	try := action(t, api.VolumeResync, outOfSync)
	disconnected, idle := All(InSync("db", "a", "b"), keeps(disks.Kept{Off: true})), Inventory("a 5", "b 9 in-sync")
	try("behind", request{}, `call=compare | Risk.Verdict=unknown | Risk.Text~files were not compared | log`)
	try("diverged", request{}, `call=compare | log`, Inventory("a 12", "b 9 active"), EditInventory("b", func(r *loss.Replica) {
		r.Position.Epoch, r.History = 2, append(r.History, replication.Turn{Epoch: 2, Gen: 1, First: 6})
	}), EditInventory("a", func(r *loss.Replica) { r.JournalFrom = 1 }))
	try("fails", request{}, `failed~injected | log`, Fail("compare"))
	try("in sync", request{}, `refused~this replica is in sync`, InSync("db", "a", "b"))
	try("just disconnected", request{}, `step~waiting > call=compare | log`, disconnected,
		After(50*time.Millisecond, InSync("db", "b")))
	try("the daemon exits meanwhile", request{}, `failed~exiting`, disconnected, After(50*time.Millisecond, Exiting))
	try("no source", request{}, `refused~would not be rebuilt*when db is running`, idle)
	try("plan without a source", request{Order: Plan}, `Discard=db | Warnings~will be refused: no reachable node`, idle)
	try("only copy", request{}, `refused~data is at risk`, onlyCopy)
	try("only copy is discarded", discard, `call=release at 9 | Text~is released*; discarded: | log`, onlyCopy)
}

func TestResyncOverwritesAProtectedReplicaOnlyWithDiscard(t *testing.T) {
	try := action(t, api.VolumeResync, outOfSync)
	try("histories are not trusted", request{}, `refused~data is at risk*read-only mount on a`, protected)
	try("a removed volume has no mount", request{}, `refused~mount on a. The removed volume logs*release db/logs --to DIR on a`, protected,
		keeps(disks.Kept{Had: map[string]disks.Place{"data": {}, "logs": {}}}))
	try("a neighbor is trusted", request{}, `refused~lyon was restored | !refused~at risk`, rolledBack,
		Inventory("a 5", "b 5", "x 9"))
	try("another replica has the data", request{}, `refused~it has newer writes*--discard db`, protected, Inventory("a 5", "b 5"))
	try("site restored from a snapshot", request{}, `refused~data is at risk*site switchover db --to paris`, rolledBack)
	try("discarded", discard, `call=release at 5 > call=accept rollback | log`, rolledBack)
	try("release fails", discard, `failed~injected | !call=accept rollback | log`, rolledBack, Fail("release"))
	try("acceptance fails", discard, `failed~injected | log`, rolledBack, Fail("accept"))
}

func TestReplace(t *testing.T) {
	try := action(t, api.VolumeReplace, outOfSync)
	present := EditReplica(func(r *Replica) { r.Dirs = []string{"old"} })
	try("lost disk", request{}, `Text~are recreated | call=replace [] | log`)
	try("all disks are lost", request{}, `refused~--remove db*volume adopt`, InSync("db", "a", "b"), Inventory())
	try("unrelated to the active node's", request{}, `refused~read-only mount on a | !refused~when db is running`, present,
		EditInventory("a", func(r *loss.Replica) { r.Origin = "other" }))
	try("behind", request{}, `Text~is deleted (old) | call=replace [old] | log`, present)
	try("fails", request{}, `failed~injected | log`, Fail("replace"))
	try("only copy", request{}, `refused~data is at risk`, present, onlyCopy)
	try("site restored from a snapshot", discard, `refused~lyon was restored`, present, rolledBack)
}
