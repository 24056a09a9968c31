package ticket

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

// A node that is cut from its own site answers from a log that may be older than the service (T14).
func TestATicketEndsOnlyByTheLogOfTheOtherSite(t *testing.T) {
	var r Record
	r.Begin("lyon", cluster.SetOf(theRun.Node))
	a, parted := &Agent{Self: theRun}, Situation{OneSite: true}
	a.FromSite(present, &r, a.AskSite(&r), Answer{Phase: None})
	if c := a.Tend(present, &r, parted); c.Op != Nothing {
		t.Errorf("one node lacks the service, and the holder proposes %+v", c)
	}
	q := a.AskSite(&r)
	if _, c := (Record{}).Answer(q, theRun); c.Op != Acknowledge {
		t.Fatalf("the next question, %+v, does not reach the other site's log", q)
	}
	a.FromSite(present, &r, q, Answer{Yes: true, Phase: None})
	if c := a.Tend(present, &r, parted); c.Op != Retire {
		t.Errorf("that log lacks it, and the holder proposes %+v", c)
	}
}

func TestWhatTheOtherSiteSaidBeforeTheRemoteBlockWentEndsNoTicket(t *testing.T) {
	var r Record
	r.Begin("lyon", cluster.SetOf(theRun.Node))
	a := &Agent{Self: theRun}
	early := a.AskSite(&r)
	r.Reconsider()
	a.FromSite(present, &r, early, Answer{Yes: true, Phase: None})
	if c := a.Tend(present, &r, Situation{OneSite: true}); c.Op != Nothing {
		t.Errorf("lyon may have copied the service since, and the holder proposes %+v", c)
	}
}
