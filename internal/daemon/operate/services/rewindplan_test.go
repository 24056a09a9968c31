package services

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/patch"
)

func replicaIsOpen(e *Env) {
	e.Step(decide.OwnReplica{Service: 1, Seq: 1})
	e.Step(decide.Tick{})
}

var archived = All(db(Volume, "rewind {}"), onA, replicaIsOpen,
	ServerReturns(patch.Estimate{Changed: 2, Bytes: 1 << 20, Space: []int64{1 << 20}}))

func rewindTo(o api.Order, when string) api.RewindToRequest {
	return api.RewindToRequest{Order: o, Service: "db", When: when}
}

func TestARewindIsRefusedBeforeAnyArchiveIsRead(t *testing.T) {
	try := suite(t, (*Handlers).RewindTo, archived)
	r := rewindTo(Alice, "good")
	try("no point", rewindTo(Alice, " "), `usage~no restore point`)
	try("local", api.RewindToRequest{Service: "db", When: "good", Local: true}, `usage~between nodes`)
	try("time zone", api.RewindToRequest{Service: "db", When: "good", Timezone: "Nowhere/Land"}, `usage~time zone | !call`)
	try("unknown service", api.RewindToRequest{Service: "nope", When: "good"}, `not-found`)
	try("node without an archive", api.RewindToRequest{Service: "db", When: "good", Node: "w"}, `not-found~w keeps no archive`)
	try("no quorum", r, `no-quorum`, noQuorum)
	try("held", r, `refused~is held`, Held("db"))
	try("no rewind block", r, `refused~no rewind block`, db(Volume))
	try("unreachable", r, `refused~active node is unreachable`, bLost)
	try("no list of bookmarks", r, `failed~injected`, Fail("archives"))
}

func TestARewindChoosesAnArchive(t *testing.T) {
	try := suite(t, (*Handlers).RewindTo, archived,
		Peer("b", api.OpRewindTo, &api.Outcome{Plan: &api.Plan{Rewind: &api.RewindPlan{Point: api.RestorePoint{Node: "b"}}}}))
	r, notHere := rewindTo(Plan, "good"), Fail("recorder resolve")
	notOnB := FailWith("b rewind", api.Errorf(api.CodeNotFound, "b has no such point"))
	try("the active node first", r, `Plan.Rewind.Point.Node=a | !b`, Spec(Block("db", "b a", Volume, "rewind {}")))
	changed := func(ago time.Duration) Step {
		return All(db(Volume, "rewind {}", `process "second" { start = ["/bin/true"] }`), Edit(func(st *state.State) {
			for i := range st.Specs {
				st.Specs[i].At = Epoch.Add(-3 * time.Hour).UnixMilli()
			}
			st.Spec.At = Epoch.Add(-ago).UnixMilli()
		}))
	}
	try("the spec has changed since", r, `Plan.Warnings~a rewind does not change the spec`, changed(time.Minute))
	try("the spec had changed before", r, `Plan.Rewind.Point.Node=a | !Plan.Warnings~spec`, changed(2*time.Hour))
	try("then another", r, `b.Local | Plan.Warnings=db moves from a to b`, notHere)
	try("an undamaged archive first", r, `Plan.Rewind.Point.Node=b | Plan.Warnings~a: its archive is damaged`,
		EditRecorder(func(r *RecorderResponse) { r.Status.NeedsRepair = true }))
	try("the active node plans", rewindTo(Plan, "1999-12-31T23:00:00+01:00"), `b.When=1999-12-31T22:00:00Z | !b.Local`, onB)
	try("no plan from the active node", r, `failed~did not return a plan`, onB, Peer("b", api.OpRewindTo, &api.Outcome{}))
	try("unreachable", r, `refused~a: injected fault; b: the node is unreachable`, notHere, Down("b"))
	try("not in sync", r, `refused~b has the restore point, but`, notHere, InSync("db", "a"))
	try("ambiguous", r, `usage~ambiguous`, notHere, FailWith("b rewind", api.Errorf(api.CodeUsage, "ambiguous")))
	try("older bookmark", r, `refused~a has only an older bookmark*; b has no such point`, notOnB,
		Archives(api.Archive{Bookmarks: []api.RestorePoint{{Bookmark: "good", Position: api.Position{Epoch: 2}}}}))
	r.Node = "b"
	try("the named node only", r, `not-found~b has no such point | !recorder`, notOnB)
	r.Node, r.Local, r.Via = "", true, "b"
	try("for another node", r, `Plan.Rewind.ChangedFiles=2 | !Plan.Steps`)
}

func TestARewindNeedsAnArchiveAndSpaceToUndoIt(t *testing.T) {
	try := suite(t, (*Handlers).RewindTo, archived)
	r := api.RewindToRequest{Service: "db", When: "good", Node: "a"}
	try("paused", r, `refused~a: its archive is not recording`,
		EditRecorder(func(r *RecorderResponse) { r.Status.Phase = archive.Paused }))
	try("no replica", r, `refused~no replica`, NotSetUp)
	try("no estimate", r, `refused~injected`, Fail("server"))
	try("paused, without undo", api.RewindToRequest{Order: Plan, Service: "db", When: "good", NoUndo: true},
		`Plan.Risk.Text~cannot be undone | !Plan.Rewind.Undo | !Plan.Steps.Text~bookmark`,
		EditRecorder(func(r *RecorderResponse) { r.Status.Phase = archive.Paused }))
	try("disk full", r, `refused~b is short of | !refused~volume logs`,
		db(Volume, `volume "logs" { path = "/srv/logs" }`, "rewind {}"), ServerReturns(patch.Estimate{Space: []int64{1, 1}}),
		Inventory("b 1"), EditInventory("b", func(r *loss.Replica) { r.Disks = make([]loss.Disk, 2) }))
}

func TestARewindIsInPlaceOnlyIfNothingElseFits(t *testing.T) {
	try := suite(t, (*Handlers).RewindTo, archived, Inventory("b 1"), ServerReturns(patch.Estimate{Space: []int64{300}, InPlace: []int64{10}}))
	free := func(bytes int64) func(*Env) {
		return EditInventory("b", func(r *loss.Replica) { r.Disks = []loss.Disk{{SizeBytes: 1000, FreeBytes: bytes}} })
	}
	r := rewindTo(Plan, "good")
	try("with undo", r, `refused~add --no-undo`, free(100))
	try("with undo, full", r, `refused~is short of | !refused~--no-undo`, free(55))
	r.NoUndo = true
	try("enough space", r, `Plan.Rewind.Number=1 | !Plan.Rewind.InPlace`, free(400))
	try("at min_free", r, `Plan.Rewind.InPlace | Plan.Warnings~overwritten in place`, free(100))
	try("full", r, `refused~b is short of 5 B`, free(55))
}

func TestThePlanAndTheResultOfARewind(t *testing.T) {
	try := suite(t, (*Handlers).RewindTo, archived)
	r := rewindTo(Plan, "good")
	const step = "Plan.Steps.Text~"
	rewound := cluster.RewindResult{Outcome: cluster.Rewound, Grant: 2, Files: 3, TookMs: 4000}
	try("running", r, step+`stop db > `+step+`before-rewind-1 > `+step+`revert 2 files > `+step+`write up to > `+step+`start db
		Plan.Order~(bookmark good) | Plan.Risk.Text~brings them back | !Plan.Warnings > Plan.Warnings | !Plan.Rewind.When~Z
		Plan.Forecasts.Basis=unknown | Plan.Forecasts.Text~No rewind`, Inventory("b 1"))
	try("stopped", r, `Plan.Steps.Of=3 | Plan.Warnings~stays stopped | !Plan.Forecasts`, Stopped("db"))
	try("by time", rewindTo(Plan, "1999-12-31T23:00:30Z"), `Plan.Rewind.When=1999-12-31T23:00:00Z | Plan.Order~diverged)`,
		EditRecorder(func(r *RecorderResponse) { r.Point.Bookmark, r.Point.Diverged = "", true }))
	try("warnings", r, `Plan.Warnings~damaged: bad block | Plan.Warnings~new inode | Plan.Warnings~b is unreachable`,
		EditRecorder(func(r *RecorderResponse) { r.Status.Damaged, r.Status.NeedsRepair = "bad block", true }),
		ServerReturns(patch.Estimate{Recreated: 1}), Down("b"), Inventory("b"))
	try("no undo", r, `Plan.Risk.Text~cannot be undone`, db(Volume, `rewind { keep = "0s" }`))
	try("measured", r, `Plan.Forecasts.AtLeastMs=2s | Plan.Forecasts.Text~last rewind took 4 | Plan.Rewind.Number=6`,
		Sleep(time.Second), Moved("db", "a"), EditService("db", func(s *state.Service) {
			s.Rewind = &state.RewindRecord{Request: state.RewindRequest{Number: 5}, Result: rewound}
		}))
	try("done", rewindTo(Alice, "good"), `log.Rewind.Request.ToSeq=7 | From=a | Rewound.Files=3`,
		On("commit", Moved("db", "a"), EditService("db", func(s *state.Service) { s.Rewind.Result = rewound })))
	try("commit", rewindTo(Alice, "good"), `no-quorum~injected`, FailCommit(1))
}

func TestThePlanQuotesOnlyARewindThatWasMeasured(t *testing.T) {
	for want, last := range map[string]cluster.RewindResult{
		"No rewind of this service":     {},
		"of the last rewind is unknown": {Number: 1, Outcome: cluster.Rewound}, // another node finished it
		"The last rewind took 2 s":      {Number: 1, Outcome: cluster.Rewound, TookMs: 2000},
	} {
		if got := rewindOutage(forecast.Forecast{}, &last).Text; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
