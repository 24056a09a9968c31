package volumes

import (
	"os"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/boottime"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/merge"
	"github.com/hanode/hanode/replication/merge/bring"
	"github.com/hanode/hanode/replication/resync"
)

// forkedAt stores the history of this replica, whose epoch 2 begins with an operation.
func forkedAt(first uint64) Step {
	return func(e *Env) {
		history := replication.History{{Epoch: 1, Gen: 1, First: 1}, {Epoch: 2, Gen: 2, First: first}}
		e.Must(os.MkdirAll(e.Dir+"/data.back", 0o700),
			journal.StoreState(disk.OS{}, e.Dir+"/data.back", journal.State{Cluster: "id", History: history}))
	}
}

// mounted lets a plain directory pass as the mounted volume, as it does in simulated time.
func mounted(e *Env) {
	e.T.Cleanup(boottime.Simulate(e.Now))
	e.Must(os.Mkdir(e.Dir+"/data", 0o700))
}

func TestAMergeRunsOnlyOnTheActiveNode(t *testing.T) {
	try := action(t, api.VolumeMerge, bHasADisk)
	r := request{Set: setName}
	try("forwarded", r, `call=b divergent-merge`, db(files), onB)
	try("not active", r, `refused~not active on this node`, db(files))
	try("other site", r, `refused~lyon owns`, atLyon)
	try("several volumes", r, `usage~several volumes`, db(files, logs))
	try("image", r, `refused~image layout*(do: run hanode volume divergent restore`, db(diskImage), setOnB)
	try("lost disk", r, `failed~cannot open the backing directory`, db(files), onA)
}

func TestMergesExcludeEachOther(t *testing.T) {
	try := Suite(t, paris, func(e *Env, r request) (*api.VolumeAnswer, error) {
		other, err := lockDir(e.Dir + "/data.back/divergent")
		e.Must(err)
		defer func() { e.Must(other.Close()); e.Note("open", sysfault.OpenFiles(e.Dir)) }()
		return handlers(e).Volume(e.Ctx, r, nil)
	}, TempDir, db(files), onA, setOnA)
	try("second merge", request{Action: api.VolumeMerge, Service: "db", Set: setName}, `refused~another merge | !open`)
}

func TestMergeReportsWhyItFailed(t *testing.T) {
	try := action(t, api.VolumeMerge, db(files), onA, bHasADisk, forkedAt(5))
	r := request{Set: setName, Node: "a"}
	with := func(op replication.Op) Step {
		op.Kind, op.Volume, op.ID = replication.Write, 1, 9
		return storeSet("data.back", resync.Set{}, op)
	}
	try("no set", r, `not-found~a: the file does not exist`)
	try("fetch", request{Set: setName}, `failed~cannot fetch the set from b: injected`, setOnB, Fail("b divergent-read journal"))
	try("rewind", r, `refused~`+bring.ErrRewind.Error(), with(replication.Op{Flags: replication.FlagRewind, Data: []byte("x")}))
	try("writes without data", r, `refused~`+bring.ErrNoData.Error(), with(replication.Op{Len: 1}))
	try("no ID", r, `failed~injected`, setOnA, Fail("data ID"))
	try("no history", r, `failed~data.back/state`, setOnA, write("data.back/state", "garbage"))
	try("not mounted", r, `failed~did not complete*not mounted`, setOnA, write("data/f", ""))
	try("commit", r, `no-quorum`, setOnA, mounted, FailCommit(1))
}

func TestMerge(t *testing.T) {
	nstest.NeedRoot(t)
	try := action(t, api.VolumeMerge, db(files), onA, bHasADisk, forkedAt(5), mounted)
	r := request{Order: Plan, Set: setName, Node: "a"}
	try("from another node", request{Set: setName}, `Next~discard db/data 1-5 | !file~.fetched | log`, setOnB)
	try("time of the fork unknown", r, `Merged.Warnings~not known when | !Next`, setOnA)
	try("time of the fork in the log", r, `Text~0 changes | !Merged.Warnings`, setOnA,
		Decided(state.Decision{Service: "db", EpochTo: 2}))
	try("incomplete set", r, `Merged.Warnings~does not reach back`, setOnA, forkedAt(3))
	r.Merge = &api.MergeChoices{Files: map[string]string{"nope": "ours"}}
	try("unknown file", r, `usage~nope`, setOnA)
}

func TestTheReportOfAMerge(t *testing.T) {
	try := Suite(t, paris, func(_ *Env, res bring.Result) (*api.VolumeAnswer, error) {
		out := new(api.VolumeAnswer)
		tellMerge(out, &res, &bring.Options{Plan: true, Set: &bring.Set{Theirs: &merge.Theirs{Quiet: 1}}}, "db/data", false)
		return out, nil
	})
	result := func(changes ...*merge.Change) bring.Result {
		return bring.Result{Plan: merge.Plan{Changes: changes}, Beside: []string{"f.theirs"}}
	}
	clean, open := &merge.Change{Verdict: merge.Clean}, &merge.Change{Verdict: merge.Open, Database: true,
		Ours: merge.Version{Time: 1}}
	try("repeated", bring.Result{Before: true}, `Text~already merged`)
	try("interrupted", bring.Result{Unfinished: 2}, `Text~completed first (2 steps)`)
	try("collisions come first", result(clean, clean, open), `Text~3 changes: 2 merged*1 unresolved | Next~--policy
		Merged.Changes.Verdict=open > Merged.Changes.Verdict=merge | Merged.Warnings~Database files appear in 1 change
		Merged.Changes.Ours.Changed | !Merged.Changes.Theirs | Merged.Beside=f.theirs`)
	try("a file is replaced", result(&merge.Change{Verdict: merge.TakeTheirs}), `Merged.Warnings~keeps open`)
	try("too long", result(slices.Repeat([]*merge.Change{clean}, mergeListed+2)...), `Merged.More=2`)
}

func TestTheLockOfAMergeReportsEveryFailure(t *testing.T) {
	sysfault.Sweep{}.Run(t, func(attempt sysfault.Attempt) {
		dir := t.TempDir() + "/divergent"
		attempt(func() error {
			f, err := lockDir(dir)
			if err != nil {
				return err
			}
			return f.Close()
		})
	})
}
