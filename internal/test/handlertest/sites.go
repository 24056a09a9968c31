package handlertest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// Sites is the link from paris to the remote nodes of the cluster, which are at lyon.
type Sites struct {
	e        *Env
	Link     site.Visit                 // Heard is computed
	Lost     bool                       // lyon does not answer
	LastSeen time.Time                  // while it is lost, the time at which its heartbeats end
	Latest   *site.Told                 // the result of Fresh, if it differs from Link.Told
	Views    map[string]*api.SiteStatus // what the remote nodes report
	Missing  []string                   // the nodes that a join still waits for
	News     chan struct{}
	replies  map[string]any
}

func newSites(e *Env) *Sites {
	s := &Sites{e: e, Link: site.Visit{Told: &site.Told{Site: "lyon"}}, News: make(chan struct{}, 1),
		Views: map[string]*api.SiteStatus{}, replies: map[string]any{peers.CallName: "x"}}
	for _, g := range e.State().Guests {
		s.Link.Site, s.Link.Connected = g.Site, append(s.Link.Connected, g.Name)
	}
	return s
}

// Reply sets the answer of lyon to a kind of request. The call is "lyon KIND NODE", and the request is noted below KIND.
func Reply(kind string, answer any) Step { return func(e *Env) { e.Sites.replies[kind] = answer } }

// SiteLost makes lyon unreachable since a minute ago.
func SiteLost(e *Env) {
	e.Sites.Lost, e.Sites.LastSeen, e.Sites.Link.Connected = true, time.Now().Add(-time.Minute), nil
}

func (s *Sites) Own() string                                  { return "paris" }
func (s *Sites) Changed() <-chan struct{}                     { return s.News }
func (s *Sites) Visits() []site.Visit                         { return []site.Visit{s.Visit("lyon")} }
func (s *Sites) AwaitLinked(context.Context, string) []string { return s.Missing }
func (s *Sites) AcceptRollback(string) error                  { return s.e.Call("accept rollback") }

func (s *Sites) Heard(id cluster.NodeID) time.Time {
	if id.IsZero() {
		return time.Time{}
	}
	return s.Visit("lyon").Heard
}

func (s *Sites) Visit(name string) site.Visit {
	v := s.Link
	if name != v.Site {
		return site.Visit{Told: new(site.Told)}
	}
	if v.Heard = time.Now(); s.Lost && s.LastSeen.Before(v.Heard) {
		v.Heard = s.LastSeen
	}
	return v
}

func (s *Sites) GuestsFrom(name string) []state.Guest {
	return slices.DeleteFunc(s.e.State().Guests, func(g state.Guest) bool { return g.Site != name })
}

func (s *Sites) RolledBack(service string) string {
	if slices.Contains(s.Link.RolledBack, service) {
		return "lyon"
	}
	return ""
}

func (s *Sites) Fresh(context.Context, string) (*site.Told, error) {
	return cmp.Or(s.Latest, s.Link.Told), s.e.Call("fresh")
}

func (s *Sites) Join(_ context.Context, token string) (string, error) {
	return "lyon", s.e.Call("join", token)
}

func (s *Sites) Remove(_ context.Context, name, node, _, reason string) error {
	return s.e.Call("unlink", name, node, reason)
}

func (s *Sites) Call(_ context.Context, name, node, kind string, request, reply any) error {
	if s.Lost {
		return site.ErrUnreached
	}
	s.e.Note(kind, request)
	if err := s.e.Call(name, kind, node); err != nil || reply == nil {
		return err
	}
	answer := s.replies[kind]
	if kind == inventory.CallStatus {
		answer = s.Views[node]
	}
	encoded, err := json.Marshal(answer)
	return cmp.Or(err, json.Unmarshal(encoded, reply))
}

// Tickets starts the services that this site takes or claims. It never gives one away.
type Tickets struct {
	moves.Tickets
	e     *Env
	State tickets.Standing // of every service
}

func (k *Tickets) Standing(string) tickets.Standing { return k.State }

func (k *Tickets) Retire(_ context.Context, o tickets.Order) error {
	return k.e.Call("retire", o.Service)
}

func (k *Tickets) Give(context.Context, ...tickets.Order) (*tickets.Move, error) {
	return nil, errors.New("the move has reached the ticket")
}

func (k *Tickets) TakeAll(_ context.Context, parts []tickets.Part) (uint64, error) {
	return k.start("take", parts)
}

func (k *Tickets) ClaimAll(_ context.Context, parts []tickets.Part) (uint64, error) {
	return k.start("claim", parts)
}

func (k *Tickets) start(how string, parts []tickets.Part) (uint64, error) {
	if err := k.e.Call(how); err != nil {
		return 0, err
	}
	k.e.Note(how, parts)
	for _, p := range parts {
		k.e.EditService(p.Service, func(s *state.Service) { s.Lock.Ticket.Phase, s.Lock.Ticket.Sure = ticket.Here, s.Lock.Eligible })
		k.e.Grant(p.Service, cmp.Or(p.Node, "a"))
	}
	return 1, nil
}
