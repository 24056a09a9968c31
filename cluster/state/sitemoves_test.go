package state

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
)

func TestATermCountsAsNeverServedUntilItsFirstGrant(t *testing.T) {
	s := newSite(t, "db")
	neverServed := func(when string, want bool) {
		t.Helper()
		if got := s.NeverServed(s.ServiceByName("db")); got != want {
			t.Errorf("%s: never served is %v", when, got)
		}
	}
	last := cluster.Position{Epoch: 3, Gen: 4, Seq: 5}
	inherit := s.change(ticket.Inherit, ticket.Word{Turn: 2, Heir: "a"}, 1)
	inherit.Decision = &Decision{Service: "db"}
	inherit.Decision.NoteRelease(0, last)
	inherit.Decision.NoteFirstEpoch(ticket.InTerm(s.db().Epoch, 1) + 1)
	s.want(lock.Accepted, inherit)
	if term, got, ok := s.LastRelease(s.ServiceByName("db")); !ok || term != 0 || got != last {
		t.Errorf("the release is of term %d at %v, known: %v", term, got, ok)
	}
	s.want(lock.Accepted, s.change(ticket.SiteAcked, s.db().Ticket.Word(), 1))
	neverServed("after the ticket has come", true)
	s.want(lock.Accepted, s.change(ticket.Give, ticket.Word{}, 1))
	neverServed("during the move back", true)

	s.want(lock.Accepted, s.change(ticket.TakeBack, ticket.Word{}, 1))
	s.want(lock.Accepted, s.grantTo(1))
	neverServed("after a Grant", false)
	s.want(lock.Accepted, s.change(ticket.Give, ticket.Word{}, 1))
	s.want(lock.Accepted, s.vacateBy(1))
	neverServed("when nobody holds the lock again", false)
}
