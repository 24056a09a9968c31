package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
)

// twoSites is the log of one of two sites that share db.
type twoSites struct {
	*testing.T
	*State
}

var sharedDB = cluster.ServiceSpec{Name: "db", Nodes: []string{"a", "b"}, Volumes: []cluster.VolumeSpec{{Name: "data"}}, Remotes: []cluster.RemoteSpec{{Site: "lyon"}}}

func newSite(t *testing.T, away ...string) twoSites {
	s := twoSites{t, group(t)}
	s.FeatureLevel = KnowsGuests
	s.respec(away, sharedDB)
	return s
}

func (s twoSites) respec(away []string, services ...cluster.ServiceSpec) {
	compiled, err := (&cluster.Spec{Profile: "fast", Services: services}).Encode()
	if err != nil {
		s.Fatal(err)
	}
	must(s.T, s.State, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled, Remove: []string{"web", "db"}, Away: away}})
}

func (s twoSites) db() *lock.Service { return &s.ServiceByName("db").Lock }

func (s twoSites) runOf(n cluster.MemberNo) lock.Holder {
	return lock.Holder{Node: n, Inc: s.Group.Admission(n).Inc}
}

func (s twoSites) want(result lock.Result, c *Command) {
	s.Helper()
	if o := apply(s.T, s.State, c); o.Result != result {
		s.Fatalf("%v, and not %v: %+v", o.Result, result, s.db())
	}
}

func (s twoSites) change(op ticket.Op, w ticket.Word, n cluster.MemberNo) *Command {
	run := ticket.Run(s.runOf(n))
	return &Command{Ticket: &Ticket{Service: "db", Command: ticket.Command{Op: op, Rev: s.db().Ticket.Rev, Word: w, By: run, Node: run}}}
}

func (s twoSites) grantTo(n cluster.MemberNo) *Command {
	return &Command{Grant: &Grant{Service: s.ServiceByName("db").No, Grant: lock.Grant{Epoch: s.db().Epoch, To: s.runOf(n), TTL: time.Second}}}
}

func (s twoSites) vacateBy(voters ...cluster.MemberNo) *Command {
	c := &Vacate{Service: s.ServiceByName("db").No, Vacate: lock.Vacate{Epoch: s.db().Epoch}}
	for _, n := range voters {
		c.Promises = append(c.Promises, s.runOf(n))
	}
	return &Command{Vacate: c}
}

func TestACopiedServiceIsGrantedOnlyInATermOfItsSite(t *testing.T) {
	s := newSite(t, "db")
	g := s.grantTo(1).Grant
	s.want(lock.NoTicket, &Command{Grant: g})
	s.want(lock.NoTicket, &Command{Force: &ForceGrant{Service: g.Service, ForceGrant: lock.ForceGrant{Grant: g.Grant, Off: true}}})
	released := ticket.Word{Term: 4, Turn: 2, Heir: "b"}
	s.want(lock.NotEligible, s.change(ticket.Inherit, released, 3))
	s.want(lock.Accepted, s.change(ticket.Inherit, released, 2))
	s.want(lock.NoTicket, s.grantTo(2))
	s.want(lock.Accepted, s.change(ticket.SiteAcked, ticket.Word{Term: 5}, 2))
	s.want(lock.Accepted, s.grantTo(2))
	if l := s.db(); l.Epoch>>40 != 5 || l.Gen>>40 != 5 || l.InSync != cluster.SetOf(2) {
		t.Errorf("term 5 begins with %+v", l)
	}
	s.want(lock.Conflict, s.change(ticket.Inherit, released, 1))
}

func TestASiteReleasesOnlyWhatIsShut(t *testing.T) {
	s := newSite(t)
	s.want(lock.Accepted, s.grantTo(1))
	s.want(lock.Conflict, s.vacateBy(1))
	s.want(lock.Accepted, s.change(ticket.Give, ticket.Word{}, 2))
	s.want(lock.Conflict, s.change(ticket.Release, ticket.Word{Heir: "c"}, 2))
	s.want(lock.NoMajority, s.vacateBy(2))
	s.db().Sticky = true
	s.want(lock.IsSticky, s.vacateBy(2, 3))
	s.want(lock.Accepted, s.vacateBy(1))
	s.want(lock.Accepted, s.change(ticket.Release, ticket.Word{Heir: "c"}, 2))
	s.want(lock.Conflict, s.change(ticket.TakeBack, ticket.Word{}, 2))
	if s.respec(nil, sharedDB); s.db().InSync != 0 {
		t.Error("a copy is in sync although the service has left")
	}
}

func TestANewRunWaitsUntilItIsConfirmed(t *testing.T) {
	s := newSite(t)
	old := s.change(ticket.SiteAcked, s.db().Ticket.Word(), 1)
	s.want(lock.Accepted, &Command{Join: &Join{ID: id(1), Inc: 2}})
	s.want(lock.NotAdmitted, old)
	vouch := s.change(ticket.Vouch, ticket.Word{}, 1)
	s.want(lock.Conflict, vouch)
	s.want(lock.NoTicket, s.grantTo(1))
	vouch.Ticket.By = ticket.Run(s.runOf(2))
	s.want(lock.Accepted, vouch)
	s.want(lock.Accepted, s.grantTo(1))
}

func TestNoChangeOfTheSpecBringsAServiceHere(t *testing.T) {
	s := newSite(t, "db")
	s.want(lock.Accepted, s.change(ticket.HearHolder, ticket.Word{Term: 2}, 1))
	alone := sharedDB
	alone.Remotes = nil
	s.respec(nil, alone)
	s.want(lock.Conflict, s.change(ticket.Retire, ticket.Word{}, 1))
	s.want(lock.NoTicket, s.grantTo(1))
	s.respec(nil)
	s.respec(nil, sharedDB)
	s.want(lock.NoTicket, s.grantTo(1))
}

func TestRecoverAndRestoreConfirmNobody(t *testing.T) {
	s := newSite(t)
	restored := new(State)
	must(t, restored, &Command{Init: &Init{ClusterID: "r", Level: KnowsGuests, Restored: s.Restore()}})
	must(t, s.State, &Command{Fork: &Fork{ClusterID: "f", Keep: id(1)}})
	for _, st := range []*State{restored, s.State} {
		if r := st.ServiceByName("db").Lock.Ticket; r.Phase != ticket.Here || r.Allows(1) {
			t.Errorf("cluster %s has %+v", st.ClusterID, r)
		}
	}
}

// The other site may still have the service, and take it over (T14).
func TestATicketOutlivesTheDeletionOfItsService(t *testing.T) {
	alone := sharedDB
	alone.Remotes = nil
	s := newSite(t)
	s.respec(nil)
	s.want(lock.Accepted, &Command{Join: &Join{ID: id(1), Inc: 2}})
	for i := range 2 * maxGone {
		s.bury(Service{Name: fmt.Sprint("old", i), Lock: lock.Service{Epoch: 1}})
	}
	s.respec(nil, alone)
	s.want(lock.NoTicket, s.grantTo(1))

	s = newSite(t, "db") // a copy that its holder has let go
	s.respec(nil)
	s.respec(nil, alone)
	s.want(lock.Accepted, s.grantTo(1))
}

func TestAWordFromBeforeTheRemoteBlockWentEndsNoTicket(t *testing.T) {
	alone := sharedDB
	alone.Remotes = nil
	s := newSite(t)
	s.respec(nil, alone)
	late := s.change(ticket.Retire, ticket.Word{}, 1)
	s.respec(nil, sharedDB)
	s.respec(nil, alone)
	s.want(lock.Conflict, late)
	s.want(lock.Accepted, s.change(ticket.Retire, ticket.Word{}, 1))
}

// lock.Unknown confirms the asking site, and may end its ticket.
func TestTheLogSaysThatItLacksAServiceOnlyIfThatCannotBeTheOtherSites(t *testing.T) {
	alone := sharedDB
	alone.Remotes = nil
	ask := func(term uint64) *Command {
		return &Command{Ticket: &Ticket{Service: "db", Command: ticket.Command{Op: ticket.Acknowledge, Word: ticket.Word{Term: term}}}}
	}
	s := twoSites{t, group(t)}
	s.FeatureLevel = KnowsGuests
	s.want(lock.Unknown, ask(0))
	s.respec(nil, alone)
	s.want(lock.Unknown, ask(0))

	s.respec(nil, sharedDB)
	s.want(lock.Accepted, s.change(ticket.Retire, ticket.Word{}, 1))
	s.want(lock.Conflict, ask(0))

	s.respec(nil, sharedDB)
	s.want(lock.Accepted, s.change(ticket.Declare, ticket.Word{}, 1))
	s.respec(nil)
	s.want(lock.Conflict, ask(1))
	s.want(lock.Unknown, ask(3))
}

func TestAWitnessConfirmsNoSite(t *testing.T) {
	s := newSite(t)
	for n := range 2 {
		if !s.Confirmed(s.ServiceByName("db")) {
			t.Errorf("%d of two nodes have started anew: %+v", n, s.db().Ticket)
		}
		s.want(lock.Accepted, &Command{Join: &Join{ID: id(byte(n + 1)), Inc: 2}})
	}
	if s.Confirmed(s.ServiceByName("db")) {
		t.Errorf("both nodes have started anew: %+v", s.db().Ticket)
	}
}
