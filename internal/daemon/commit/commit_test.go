package commit_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

var result, expect = daemontest.Result, daemontest.Expect

type rig struct {
	*daemontest.Cluster
	order api.Order
}

func newRig(t *testing.T) *rig {
	return &rig{daemontest.New(t, daemontest.Config{Spec: daemontest.TwoSiteDB, Guests: "x"}),
		api.Order{Who: "alice", Reason: "repair"}}
}

func TestACommandIsCommittedOnlyWithAQuorumAndACurrentPlan(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		cmd := &state.Command{MemberSet: &state.MemberSet{Name: "b", Drain: true}}
		got := result(r.Commits.CommitOne(context.Background(), r.order, "drain", "drain b", "b was drained", "done", cmd))
		return got + " log:" + daemontest.Show(r.Commands())
	})
	when("current plan", func(r *rig) { r.order.Base = r.Commits.Based(new(api.Plan)).Base },
		"Decision:D-1 Text:done", "Who:alice Reason:repair")
	when("stale plan", func(r *rig) { r.order.Base = 1 }, "error(moved)", "log:[]")
	when("plan", func(r *rig) { r.order.Plan = true }, "Order:drain b Base:", "ExpectedMs:-1ms", "log:[]")
	when("plan without quorum", func(r *rig) { r.order.Plan = true; r.Down("b", "w") }, "error(no-quorum)")
	when("no quorum", func(r *rig) { r.Down("b", "w") },
		"error(no-quorum)", "only 1 of 3 voters", "(unreachable: b and w)", "recover --keep a")
	when("no quorum since the start", func(r *rig) { r.Edit(func(st *state.State) { *st = state.State{} }) },
		"error(no-quorum)", "since its daemon started", "bring the other members back")
	when("not admitted", func(r *rig) { r.Edit(func(st *state.State) { st.Group.Admitted[1].Inc = 0 }) },
		"error(no-quorum) command refused", "log:[]")
	when("no leader", func(r *rig) { r.FailCommit(1, context.DeadlineExceeded) }, "error(no-quorum) no leader accepted")
	when("log fails", func(r *rig) { r.FailCommit(1, io.EOF) }, "error(no-quorum) EOF")
	when("log refuses", func(r *rig) { r.RefuseCommit(1, "too late") }, "error(refused) refused: too late")
}

// follower learns of a commit before it has applied the command.
type follower struct{ *daemontest.Cluster }

func (f follower) CommitSettled(_ context.Context, cmd *state.Command) (state.Outcome, error) {
	out := f.Apply(&state.Command{Nop: new(state.Nop)})
	out.Index++
	time.AfterFunc(time.Millisecond, func() { f.Apply(cmd) })
	return out, nil
}

func TestACommandIsVisibleWhenCommitReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Commits.Member = follower{r.Cluster}
		expect(t, result(nil, r.Commits.KnownMember("b")))
		expect(t, result(r.Commits.Commit(t.Context(), &state.Command{MemberRemove: &state.MemberRemove{Name: "b"}})))
		expect(t, result(nil, r.Commits.KnownMember("b")), "error(not-found)")
	})
}

func TestOnlyTheOwningSiteAcceptsACommand(t *testing.T) {
	r := newRig(t)
	expect(t, result(nil, r.Commits.HeldHere("stop", "db")))
	r.MoveAway("db")
	expect(t, result(nil, r.Commits.HeldHere("stop", "db")), "error(refused) stop of db refused: lyon owns")
}

func TestTheOtherSiteGetsTimeToDropAService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := newRig(t), time.Now()
		r.ApplySpec(daemontest.DB)
		time.AfterFunc(time.Second, func() { r.EditService("db", func(s *state.Service) { s.Lock.Ticket.End() }) })
		r.Commits.AwaitParted(t.Context(), func(snapshot.Shared) bool { return true })
		if took := time.Since(began); took != time.Second {
			t.Errorf("waited %v, want 1s", took)
		}
	})
}

func TestMessagesForTheOperator(t *testing.T) {
	expect(t, result(nil, commit.Refused("no", "busy", "wait")), "error(refused) no: busy (do: wait)")
	expect(t, result(nil, commit.RefusalOf(&plan.Refusal{What: "no", Why: "busy"})), "error(refused) no: busy")
	expect(t, result(nil, commit.RefusalOf(io.EOF)), "error(failed) EOF")
	expect(t, daemontest.Show(commit.NotYet(&api.Error{What: "slow"}, "D-3")), "What:slow Decision:D-3")
	expect(t, commit.ServiceList(strings.Fields("a b c d e")), "a, b, c, d, e")
	expect(t, commit.ServiceList(strings.Fields("a b c d e f")), "6 services (a, b, c and 3 more)")
	var step api.Step
	commit.TellStep(nil, "ignored")
	commit.TellStep(func(s api.Step) { step = s }, "step %d", 1)
	expect(t, step.Text, "step 1")
}

func TestRetriesEndWithTheRefusal(t *testing.T) {
	for _, c := range []struct {
		refusal       error
		timeout, want time.Duration
	}{
		{commit.Passing(io.EOF, "the disk", time.Second), time.Hour, time.Second},
		{membership.FewClocks{}, time.Hour, 10 * time.Second},
		{decide.ErrMadeAnew, 2 * time.Second, 2 * time.Second},
		{io.EOF, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			began := time.Now()
			_, err := commit.Persist(ctx, nil, func() (any, error) { return nil, c.refusal })
			if took := time.Since(began).Round(time.Second); err != c.refusal || took != c.want {
				t.Errorf("%v after %v, want %v after %v", err, took, c.refusal, c.want)
			}
		})
	}
	if !errors.Is(commit.Passing(io.EOF, "the disk", 0), io.EOF) {
		t.Error("a temporary refusal hides its cause")
	}
}

func TestOnlyAHarmlessEntryIsPlannedWithoutRisk(t *testing.T) {
	for cmd, harmless := range map[*state.Command]bool{
		{AckAlarm: &state.AlarmAck{}}:              true,
		{Approval: &state.Approval{}}:              true,
		{Approval: &state.Approval{Yes: true}}:     false,
		{MemberSet: &state.MemberSet{Drain: true}}: false,
		{MemberRemove: &state.MemberRemove{}}:      false,
	} {
		out, err := newRig(t).Commits.CommitOne(t.Context(), api.Order{Plan: true}, "", "", "", "", cmd)
		if err != nil || out.Plan.Risk.None() != harmless {
			t.Errorf("%s: %s", daemontest.Show(cmd), result(out, err))
		}
	}
}
