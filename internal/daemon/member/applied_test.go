package member

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestATicketDoesNotWaitUntilItIsAppliedLocally(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		stalled := &Member{cfg: a.m.cfg, loop: a.m.loop, proposer: a.m.proposer} // it never applies an entry
		for waits, cmd := range map[bool]*state.Command{true: {Event: &state.Event{Kind: "test"}}, false: {Ticket: &state.Ticket{Service: "web"}}} {
			began := time.Now()
			must(t, errOf(stalled.Commit(t.Context(), cmd)))
			if took := time.Since(began); (took >= appliedWithin) != waits {
				t.Errorf("the commit took %s, want a wait: %t", took, waits)
			}
		}
	})
}
