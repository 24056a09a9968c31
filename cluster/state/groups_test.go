package state

import (
	"bytes"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
)

func shop() (db, web cluster.ServiceSpec) {
	db = sharedDB
	db.Group = "shop"
	return db, cluster.ServiceSpec{Name: "web", Group: "shop", After: []string{"db"}, Nodes: db.Nodes, Remotes: db.Remotes}
}

func newShop(t *testing.T, away ...string) twoSites {
	s := twoSites{t, group(t)}
	s.FeatureLevel = KnowsMachines
	s.respec(nil)
	db, web := shop()
	s.respec(away, db, web)
	return s
}

// together is one entry with op for some services.
func (s twoSites) together(op ticket.Op, w ticket.Word, services ...string) *Command {
	var parts []TicketPart
	for _, name := range services {
		run := ticket.Run(s.runOf(1))
		parts = append(parts, TicketPart{Service: name, Decision: &Decision{Service: name, Kind: "site-switchover"},
			Command: ticket.Command{Op: op, Rev: s.ServiceByName(name).Lock.Ticket.Rev, Word: w, By: run, Node: run}})
	}
	return &Command{Decision: parts[0].Decision, Ticket: &Ticket{Service: parts[0].Service, Command: parts[0].Command, With: parts[1:]}}
}

func (s twoSites) wantPhase(phase ticket.Phase) {
	s.Helper()
	for _, v := range s.Services {
		if v.Lock.Ticket.Phase != phase {
			s.Fatalf("%s is %v, want %v", v.Name, v.Lock.Ticket.Phase, phase)
		}
	}
}

func TestAGroupLeavesItsSiteInOneEntryOrNotAtAll(t *testing.T) {
	s := newShop(t)
	s.want(lock.Accepted, s.grantTo(1))
	s.want(lock.Conflict, s.together(ticket.Give, ticket.Word{}, "web"))
	s.want(lock.Conflict, s.together(ticket.Give, ticket.Word{}, "web", "db", "db"))
	s.want(lock.Accepted, s.together(ticket.Give, ticket.Word{}, "web", "db"))
	s.want(lock.Accepted, s.together(ticket.TakeBack, ticket.Word{}, "web"))
	s.wantPhase(ticket.Here)

	s.want(lock.Accepted, s.together(ticket.Give, ticket.Word{}, "db", "web"))
	before, heir := s.Snapshot(), ticket.Word{Heir: "c"}
	s.want(lock.Conflict, s.together(ticket.Release, heir, "web"))
	s.want(lock.Conflict, s.together(ticket.Release, heir, "web", "db")) // db has not stopped
	s.want(lock.Conflict, s.together(ticket.Release, heir, "db", "web"))
	if !bytes.Equal(before, s.Snapshot()) {
		t.Fatal("a refused entry has changed the state")
	}
	s.want(lock.Accepted, s.vacateBy(1))
	s.want(lock.Accepted, s.together(ticket.Release, heir, "db", "web"))
	s.wantPhase(ticket.Released)
}

func TestAMemberIsGrantedOnlyWhenEveryTicketOfItsGroupIsConfirmed(t *testing.T) {
	s, released := newShop(t, "db", "web"), ticket.Word{Turn: 2, Heir: "a"}
	s.want(lock.Conflict, s.together(ticket.Inherit, released, "db"))
	s.want(lock.Accepted, s.together(ticket.Inherit, released, "db", "web"))
	for _, v := range s.Services {
		if d := s.Decision(v.SiteMove.Decision); d == nil || d.Service != v.Name {
			t.Errorf("the move of %s refers to the decision %+v", v.Name, d)
		}
	}
	s.want(lock.Accepted, s.together(ticket.SiteAcked, s.db().Ticket.Word(), "db"))
	s.want(lock.NoTicket, s.grantTo(1))
	g := s.grantTo(1).Grant
	s.want(lock.NoTicket, &Command{Force: &ForceGrant{Service: g.Service, ForceGrant: lock.ForceGrant{Grant: g.Grant, Off: true}}})
	s.want(lock.Accepted, s.together(ticket.SiteAcked, s.ServiceByName("web").Lock.Ticket.Word(), "web"))
	s.want(lock.Accepted, s.grantTo(1))
}

func TestServicesAtDifferentSitesCannotBeGrouped(t *testing.T) {
	s := newSite(t, "db")
	db, web := shop()
	compiled, err := (&cluster.Spec{Services: []cluster.ServiceSpec{db, web}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	s.want(lock.Conflict, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled}})
	s.want(lock.Accepted, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled, Away: []string{"web"}}})
}

func TestAServiceWithoutASecondSiteCannotJoinOneThatStillHasATicket(t *testing.T) {
	s := newSite(t)
	db, web := shop()
	db.Remotes, web.Remotes = nil, nil
	compiled, err := (&cluster.Spec{Services: []cluster.ServiceSpec{db, web}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	s.want(lock.Conflict, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled}})

	s = newShop(t) // members of a group may give up their second site together
	s.want(lock.Accepted, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled}})
}
