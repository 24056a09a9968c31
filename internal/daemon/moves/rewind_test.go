package moves

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestARewindReportsTheStateOfTheDataWhicheverCallFails(t *testing.T) {
	const active, missing = "db was rewound to noon and is active on b", `\. The rewind has not reached a yet`
	for name, x := range map[string]struct {
		outcome   cluster.RewindOutcome
		stopped   bool
		perSecond float64 // operations that the standby receives; it needs 50
		want      string
	}{
		"running":         {cluster.Rewound, false, 1000, active},
		"stopped":         {cluster.Rewound, true, 200, "db was rewound to noon and is still stopped"},
		"slow standby":    {cluster.Rewound, false, 3.5, active},
		"stalled standby": {cluster.Rewound, false, 0, active},
		"aborted":         {cluster.NotRewound, false, 0, "error: db was not rewound, and its data is unchanged"},
		"failed":          {cluster.RewindFailed, false, 0, "error: db is down because its rewind cannot be completed"},
		"left the site":   {state.RewindLeftSite, false, 0, "error: the result of the rewind of db is unknown.*other site"},
	} {
		t.Run(name, func(t *testing.T) {
			failEachCall(t, func(ctx context.Context, t *testing.T, f *faults) {
				e, began := newEnv(t, f, "a"), time.Now()
				e.rewind, e.replica = x.outcome, func() cluster.Position {
					return cluster.Position{Epoch: 2, Seq: uint64(time.Since(began).Seconds() * x.perSecond)}
				}
				if x.stopped {
					e.after.State = api.StateStopped
					e.update(func(st *state.State) { st.Services[0].Stopped = true })
				}
				point := api.RestorePoint{Node: "b", Position: api.Position{Epoch: 1, Generation: 5, Sequence: 9}}
				out, err := e.mover.Rewind(ctx, Rewind{Order: api.Order{Who: "ann"}, Service: "db", Epoch: 1, Point: "noon",
					Plan: &api.RewindPlan{Number: 4, Undo: "before-rewind-4", Point: point}}, func(api.Step) {})
				switch {
				case f.anyFailed("Commit"):
					wantResult(t, out, err, "error: (injected failure|context canceled)")
					return
				case f.n == 2: // the wait for the result
					wantResult(t, out, err, "error: the rewind of db has not finished yet")
				case x.outcome != cluster.Rewound:
					wantResult(t, out, err, x.want)
				case f.anyFailed("UntilService"):
					wantResult(t, out, err, "error: db was rewound to noon, but it is not running.*before-rewind-4")
				case f.anyFailed("Inventory") || x.perSecond == 0:
					wantResult(t, out, err, x.want+missing)
				default:
					wantResult(t, out, err, x.want+"$")
				}
				want := state.RewindRequest{Number: 4, Epoch: 1, Node: 2, Point: "noon", ToEpoch: 1, ToGen: 5, ToSeq: 9}
				if cmd := e.commits[0]; len(e.commits) != 1 || *cmd.Rewind.Request != want || cmd.Who != "ann" {
					t.Errorf("%d commands; the first is %+v by %q", len(e.commits), cmd.Rewind.Request, cmd.Who)
				}
				if err == nil && out.Rewound.Files != 3 {
					t.Errorf("the outcome does not have the result: %+v", out.Rewound)
				}
			})
		})
	}
}
