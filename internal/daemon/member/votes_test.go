package member

import (
	"context"
	"errors"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestTheLeadingActiveGivesUpItsVoteAndKeepsServing(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		a.apply(t, webSpec)
		eventually(t, "a serves", func() bool { return a.active() != 0 })
		ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
		defer cancel()

		d := a.add("d")
		eventually(t, "d is admitted", d.joined)

		next := *webSpec
		next.Nodes = map[string]cluster.NodeSpec{"a": {Capacity: 100, Vote: false}}
		compiled, err := next.Encode()
		if err != nil {
			t.Fatal(err)
		}
		epoch := a.active()
		o, err := a.m.Commit(ctx, &state.Command{Who: "test", SpecApply: &state.SpecApply{Base: 1, Source: compiled, Compiled: compiled}})
		if err := errors.Join(err, o.Err()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "b, w and d are the voters", func() bool {
			return Ask(b.m, func(c *decide.Core) bool {
				sets := c.State().Group.Sets
				if sets[len(sets)-1].Set.Len() < 3 {
					t.Errorf("only two voters: %+v", sets)
				}
				return len(sets) == 1 && sets[0].Set == cluster.SetOf(2, 3, 4) && membership.HasItsVoters(c.State())
			})
		})
		if got := a.active(); got != epoch {
			t.Errorf("a served in epoch %d, and now in %d", epoch, got)
		}
		// With its old vote, a and w would be a lost majority.
		a.stop()
		w.stop()
		eventually(t, "b takes over with the vote of d", func() bool { return b.active() > epoch })
	})
}

func TestVotesAreDecidedByWhoIsAdmittedAndReachable(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b", "w").admitted()
		a.receive(3, &decide.Beat{})
		v := Ask(a.m, voteViewOf)
		expect(t, "admitted and reachable", values(v.admitted.List(), v.reachable.List()), "[[1] [1 3]]")
	})
}
