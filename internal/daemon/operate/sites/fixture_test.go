package sites

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/site"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

type fakeMember struct{ e *Env }

func (m fakeMember) Step(ev decide.Event) { m.e.Note("core", ev) }

func (m fakeMember) MakeToken(_ context.Context, i membership.Invitation) (pki.Token, uint64, error) {
	return pki.Token{}, 5, m.e.Call("token", i.Site, i.TTL)
}

func handlers(e *Env) *Handlers {
	return New(Deps{Self: "a", Cluster: e, News: e, Local: e.Local, Mover: e.Mover(), Commits: e.Commits, Peers: e.Peers,
		Replicas: e.Replicas, Points: e.Points, Reporter: e.Reporter, Verifier: e.Verifier, Member: fakeMember{e}, Sites: e.Sites, Tickets: e.Tickets,
		Services: &services.Handlers{Deps: services.Deps{Cluster: e}}})
}

var (
	linkedToLyon = daemontest.Config{Guests: "x"}
	fromX        = site.Caller{Site: "lyon", Node: "x"}
)

func suite[R, A any](t *testing.T, op func(*Handlers, context.Context, R, api.Progress) (A, error), common ...Step) Case[R] {
	return Suite(t, linkedToLyon, func(e *Env, r R) (A, error) { return op(handlers(e), e.Ctx, r, e.Progress) }, common...)
}

func query[R, A any](t *testing.T, op func(*Handlers, context.Context, R) (A, error), common ...Step) Case[R] {
	return Suite(t, linkedToLyon, func(e *Env, r R) (A, error) { return op(handlers(e), e.Ctx, r) }, common...)
}

// sharedDB applies db with a replica at lyon.
func sharedDB(lines ...string) Step { return Spec(Block("db", "a b", append(lines, Remote)...)) }

// withWeb applies db with a volume, and web without one. Both have lyon as their second site.
func withWeb(both, webOnly string) Step {
	return Spec(Block("db", "a b", Volume, Remote, both), Block("web", "a b", Remote, both, webOnly))
}

// replicating gives a and x replicas of all services, with 50 operations and a lag of one second.
func replicating(e *Env) {
	e.Local.Runner.Replica.State = data.Standing{Pos: cluster.Position{Seq: 50}, Age: time.Second, AgeKnown: true, Following: true}
	view := &api.SiteStatus{Site: "lyon", Node: "x"}
	for _, s := range e.Shared() {
		there := api.SiteService{Name: s.Name, State: api.SiteAway, Setup: new(api.NodeSetup), Lock: &api.SiteLock{Quorum: true}}
		if s.State == api.SiteAway {
			there.State, there.Active = api.SiteHere, "x"
		}
		view.Services = append(view.Services, there)
		view.Copies = append(view.Copies, api.SiteCopy{Service: s.Name, Site: "lyon", Node: "x", State: "follows",
			NoVolumes: s.NoVolumes, AgeMs: api.Ms(time.Second), Position: api.Position{Sequence: 50}})
	}
	e.Sites.Views["x"] = view
}

// onX changes what x reports about db.
func onX(change func(*api.SiteService, *api.SiteCopy)) Step {
	return func(e *Env) { change(&e.Sites.Views["x"].Services[0], &e.Sites.Views["x"].Copies[0]) }
}

func ownReplica(change func(*data.Standing)) Step {
	return EditReplica(func(r *Replica) { change(&r.State) })
}

func ticketOfDB(change func(*ticket.Record)) Step {
	return EditService("db", func(s *state.Service) { change(&s.Lock.Ticket) })
}

// heartbeatsEnd makes lyon stop answering. Its heartbeats continue for a time.
func heartbeatsEnd(in time.Duration) Step {
	return All(SiteLost, func(e *Env) { e.Sites.LastSeen = time.Now().Add(in) })
}

func unconfirmed(e *Env) { e.Tickets.State.Waits = "waiting for lyon" }
func neverLinked(e *Env) { e.Edit(func(st *state.State) { st.Guests = nil }) }

var (
	atParis        = All(sharedDB(Volume), ActiveHere("db"), replicating)
	atLyon         = All(sharedDB(Volume), Away("db"), replicating)
	shop           = withWeb(`group = "shop"`, `after = ["db"]`)
	releasedByLyon = onX(func(s *api.SiteService, _ *api.SiteCopy) { s.State, s.Active = api.SiteAway, "" })
	xIsNewer       = onX(func(_ *api.SiteService, k *api.SiteCopy) { k.Position.Sequence = 60 })
	xIsUnable      = onX(func(_ *api.SiteService, k *api.SiteCopy) { k.Unable = "it is drained" })
	automaticDB    = sharedDB(Volume, `site_failover = "automatic"`, `max_loss = "10s"`)
	silentArbiter  = All(ticketOfDB(func(r *ticket.Record) { r.Arbiter = "id" }),
		func(e *Env) { e.Tickets.State.ArbiterHeard = time.Minute })
	remoteRemoved = All(ticketOfDB(func(r *ticket.Record) { r.Rev++ }), Spec(Block("db", "a b", Volume)))
)
