package moves

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// The release may have come from a move with --accept-loss.
func TestAnHeirWithoutProofOfTheLastWriteStatesTheLossAsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t, new(faults), false, "db")
		w.phase, w.adjustShared = ticket.Released, func(s *snapshot.Shared) {
			s.State, s.Lock.Quorum, s.Ticket = api.SiteAway, true, ticket.Record{Phase: ticket.Away, Heir: "c"}
		}
		if err := w.lyon.mover.Resume(t.Context(), "db"); err != nil || w.phase != ticket.Away {
			t.Fatalf("the heir has not taken the ticket: %v", err)
		}
		st := w.lyon.env.state.Load()
		if d := st.Decision(st.LastDecision); !strings.HasPrefix(d.Lost, "unknown") || !d.MayHaveLostWrites() {
			t.Errorf("the decision is %+v", d)
		}
	})
}
