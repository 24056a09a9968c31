package desk

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
)

// Shared is what this site's log says of a service that has two sites.
type Shared struct {
	api.SiteService
	Spec       *cluster.ServiceSpec
	Peer       string             // the site that is not this one
	Remote     cluster.RemoteSpec // empty while the ticket outlives the remote block
	SpareNodes []string           // the service's nodes at the site that does not hold it
	InSync     []string
	Arbitrated bool
	Followed   bool   // this site may serve it, and the other one may have a copy that could take over
	Barred     string // why this node would not be given the service; "": it would
}

// SharedOf lists the services that have two sites. It runs on the loop.
func SharedOf(c *decide.Core) (all []Shared) {
	st := c.State()
	own := member.SiteOf(st)
	for i := range st.Services {
		v := &st.Services[i]
		spec, t := st.Compiled().Service(v.Name), &v.Lock.Ticket
		if t.Phase == ticket.None {
			continue
		}
		s := Shared{Spec: spec, Peer: t.Other, Arbitrated: t.Arbiter != ""}
		s.Followed = c.MayBeFollowed(v)
		if spec.OtherSite() == s.Peer {
			s.Remote = spec.Remotes[0]
		}
		s.SiteService = api.SiteService{Name: v.Name, State: api.SiteHere, Holder: own, Other: s.Peer, Home: cmp.Or(spec.Home, own),
			Term: uint64(t.Term), Failover: "manual", LossMs: UnknownTime}
		s.Group, s.GroupMembers = spec.Group, cluster.NamesOf(st.Compiled().Members(spec.Group))
		s.NoVolumes, s.LosesMemory = len(spec.Volumes) == 0, len(spec.Memories) > 0
		if t.Mode == ticket.Automatic {
			s.Failover = "automatic"
		}
		if h := v.Lock.Holder; h.Node != 0 && !v.Stopped && (h.Node == c.Self() && c.Holds(v.No) || h.Node != c.Self() && c.Alive(h.Node)) {
			s.Active = st.MemberName(h.Node)
		}
		for _, g := range st.Guests {
			if spec.RemoteOf(g.Name, g.Site) != nil {
				s.SpareNodes = append(s.SpareNodes, g.Name)
			}
		}
		preferred := s.Remote.Nodes
		slices.SortStableFunc(s.SpareNodes, func(a, b string) int { return slices.Index(preferred, a) - slices.Index(preferred, b) })
		for _, m := range st.Members {
			if v.Lock.InSync.Has(m.No) {
				s.InSync = append(s.InSync, m.Name)
			}
		}
		switch {
		case t.Elsewhere():
			s.State, s.Holder, s.Other, s.SpareNodes, s.Active = api.SiteAway, s.Peer, own, spec.Nodes, ""
		case t.Phase == ticket.Leaving:
			s.State = api.SiteMoving
		}
		s.Barred, s.Lock = whyBarred(c, v), lockOf(c, v)
		all = append(all, s)
	}
	return all
}

// lockOf is what the other site needs to know of a service's lock in order to find a way forward.
func lockOf(c *decide.Core, v *state.Service) *api.SiteLock {
	st, l := c.State(), &v.Lock
	_, _, _, quorum := c.Quorum()
	out := &api.SiteLock{Quorum: quorum && c.Joined(), Resting: v.Stopped || l.Held, Sticky: l.Sticky, NeverServed: st.NeverServed(v),
		Released: l.Ticket.Phase == ticket.Released, PeerHeardMs: UnknownTime}
	if out.Quorum { // the log of an isolated node may be outdated
		out.ConcededTerm = l.Ticket.Conceded(ticket.Run(l.Holder)).Code(v.Name)
	}
	up := func(n cluster.MemberNo) bool { return n == c.Self() || c.Alive(n) }
	if n := l.Holder.Node; n != 0 && st.Member(n) != nil && !st.Member(n).Removed {
		out.LastActive, out.LastActiveUp = st.MemberName(n), up(n)
	}
	powerLoss := l.AllRebooted(&st.Group) && !slices.ContainsFunc(l.InSync.List(), func(n cluster.MemberNo) bool { return !up(n) })
	able := l.InSync
	if !l.Data {
		able = l.Eligible
	}
	for _, n := range able.List() {
		may := l.MayHold(&st.Group, lock.Holder{Node: n, Inc: st.Group.Admission(n).Inc}) == lock.Accepted
		if up(n) && (may || powerLoss) && (!l.Sticky || n == l.Holder.Node) {
			out.Candidates = append(out.Candidates, st.MemberName(n))
		}
	}
	if term, last, ok := st.LastRelease(v); ok {
		out.Release = &api.SiteRelease{Term: term, Last: api.Position{Epoch: uint64(last.Epoch), Generation: uint64(last.Gen), Sequence: last.Seq}}
	}
	return out
}

// whyBarred says what would keep this node from starting a service that came to this site.
func whyBarred(c *decide.Core, v *state.Service) string {
	_, _, _, quorum := c.Quorum()
	switch self := c.State().Member(c.Self()); {
	case !quorum || !c.Joined() || self == nil:
		return "its site has no quorum"
	case v.Lock.Ticket.Phase == ticket.Blank:
		return "its site does not know yet which site owns the service"
	case v.Lock.Ticket.Elsewhere() && v.Lock.Holder.Node != 0:
		return fmt.Sprintf("%s was the last active node at its site and has not confirmed that it stopped (start it, or run hanode member remove %[1]s)", c.State().MemberName(v.Lock.Holder.Node))
	case self.Drained:
		return "it is drained (hanode member undrain " + self.Name + ")"
	case v.Stopped:
		return "the service is stopped at its site (hanode service start " + v.Name + ")"
	case v.Lock.Held:
		return "the service is held at its site (hanode service clear " + v.Name + ")"
	}
	return ""
}

func SharedNamed(all []Shared, name string) *Shared {
	if i := slices.IndexFunc(all, func(s Shared) bool { return s.Name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// SharedNow adds to SharedOf what this node knows of the tickets beside the log.
func (b *Desk) SharedNow() []Shared {
	all := member.Ask(b.Member, SharedOf)
	for i := range all {
		s, t := &all[i], b.Cfg.Tickets.Standing(all[i].Name)
		if t.Waits != "" && s.State == api.SiteHere {
			s.State, s.Active = api.SiteUnconfirmed, ""
		}
		s.Notes = slices.DeleteFunc([]string{t.Waits, t.NotAutomatic, t.NoTakeover}, func(note string) bool { return note == "" })
		heard := b.Cfg.Sites.Visit(s.Peer).Heard
		if !heard.IsZero() {
			s.Lock.PeerHeardMs = api.Ms(time.Since(heard))
		}
		if l := s.Lock; l.ConcededTerm != "" && l.Release != nil && (l.Released && s.Term == l.Release.Term || !l.Released && s.Term == l.Release.Term+1) && time.Since(heard) > SilentAfter {
			s.Notes = append(s.Notes, fmt.Sprintf("if only the WAN link is down, and %s is up but not running the service, run this there: hanode site claim %s --conceded-term=%s", s.Peer, s.Unit(), concededCodes(all, s)))
		}
	}
	return all
}

// concededCodes joins the codes of all members of a service's group.
func concededCodes(all []Shared, s *Shared) string {
	var codes []string
	for i := range all {
		if all[i].Unit() == s.Unit() {
			codes = append(codes, all[i].Lock.ConcededTerm)
		}
	}
	return strings.Join(codes, ",")
}

// GroupNamed returns the members of a group in start order, or nil if there is no such group.
func (b *Desk) GroupNamed(group string) []string {
	return member.Ask(b.Member, func(c *decide.Core) []string { return cluster.NamesOf(c.State().Compiled().Members(group)) })
}

// HeldHere refuses an order on a service that another site holds.
func (b *Desk) HeldHere(order, service string) error {
	if s := SharedNamed(member.Ask(b.Member, SharedOf), service); s != nil && s.State == api.SiteAway {
		return api.Refusal(order+" of "+service+" refused", s.Holder+" owns the service",
			fmt.Sprintf("run the command on a node at %s, or move the service here with hanode site switchover %s", s.Holder, service))
	}
	return nil
}

// CallOne puts a question to the node of another site that answers first.
func (b *Desk) CallOne(ctx context.Context, other, kind string, request, reply any) error {
	finding, cancel := context.WithTimeout(ctx, SilentAfter)
	defer cancel()
	var node string
	if err := b.Cfg.Sites.Call(finding, other, "", CallName, nil, &node); err != nil {
		return err
	}
	return b.Cfg.Sites.Call(ctx, other, node, kind, request, reply)
}

// SilentAfter is the time after which another site counts as not heard. A linked node speaks every second.
const SilentAfter = 5 * time.Second

// CallName asks a node of another site for its name.
const CallName = "node-name"

// UnknownTime is a time that nobody knows.
const UnknownTime = api.NotKnown

// AwaitParted gives another site the time to drop those of some services whose remote block has just gone.
func (b *Desk) AwaitParted(ctx context.Context, some func(Shared) bool) {
	wait, cancel := context.WithTimeout(ctx, SilentAfter)
	defer cancel()
	b.Cfg.News.Wait(wait, func() bool {
		return !slices.ContainsFunc(member.Ask(b.Member, SharedOf), func(s Shared) bool { return some(s) && s.Remote.Site == "" })
	})
}
