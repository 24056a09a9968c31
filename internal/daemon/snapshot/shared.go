package snapshot

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// Shared is what this site's log says of a service that has two sites.
type Shared struct {
	api.SiteService
	Spec       *cluster.ServiceSpec
	Peer       string             // the site that is not this one
	Remote     cluster.RemoteSpec // empty while the ticket outlives the remote block
	SpareNodes []string           // the service's nodes at the site that does not hold it
	InSync     []string
	Ticket     ticket.Record
	Conceded   ticket.Concession
	Arbitrated bool
	Followed   bool   // this site may serve it, and the other one may have a copy that could take over
	Isolated   bool   // this node cannot ask a node of the service at its own site that may be running
	Barred     string // why this node would not be given the service; "": it would
}

// SharedOf lists the services that have two sites. It runs on the loop.
func SharedOf(c *decide.Core) (all []Shared) {
	st := c.State()
	own := membership.SiteOf(st)
	for i := range st.Services {
		v := &st.Services[i]
		t := &v.Lock.Ticket
		if t.Phase == ticket.None {
			continue
		}
		if all == nil {
			all = make([]Shared, 0, len(st.Services)-i)
		}
		spec := st.Compiled().Service(v.Name)
		s := Shared{Spec: spec, Peer: t.Other, Ticket: *t, Arbitrated: t.Arbiter != ""}
		s.Followed = c.MayBeFollowed(v)
		if spec.OtherSite() == s.Peer {
			s.Remote = spec.Remotes[0]
		}
		s.SiteService = api.SiteService{Name: v.Name, State: api.SiteHere, Holder: own, Other: s.Peer, Home: cmp.Or(spec.Home, own),
			Term: uint64(t.Term), Failover: "manual", LossMs: api.NotKnown}
		s.Group, s.GroupMembers = spec.Group, cluster.NamesOf(st.Compiled().Members(spec.Group))
		s.NoVolumes, s.LosesMemory = len(spec.Volumes) == 0, len(spec.Memories) > 0
		s.ImageCacheMs = api.Ms(spec.ImageCache())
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
		s.Isolated = !s.Lock.Quorum || slices.ContainsFunc(v.Lock.Eligible.List(), func(n cluster.MemberNo) bool {
			return !c.Alive(n) && c.Age(n) < st.Timing().Kick
		})
		if s.Lock.Quorum { // the log of an isolated node may be outdated
			s.Conceded = t.Conceded(ticket.Run(v.Lock.Holder))
		}
		all = append(all, s)
	}
	return all
}

// lockOf is what the other site needs to know of a service's lock in order to find a way forward.
func lockOf(c *decide.Core, v *state.Service) *api.SiteLock {
	st, l := c.State(), &v.Lock
	_, _, _, quorum := c.Quorum()
	out := &api.SiteLock{Quorum: quorum && c.Joined(), Resting: v.Stopped || l.Held, Sticky: l.Sticky, NeverServed: st.NeverServed(v),
		Released: l.Ticket.Phase == ticket.Released, PeerHeardMs: api.NotKnown, Rewinding: st.RewindBlockingSiteMove(v)}
	up := func(n cluster.MemberNo) bool { return c.Age(n) < st.Timing().Kick }
	if n := l.Holder.Node; n != 0 && st.Member(n) != nil && !st.Member(n).Removed {
		out.LastActive, out.LastActiveUp = st.MemberName(n), up(n)
	}
	// The start after a power loss waits for every in-sync node. One that the spec no longer lists never reports.
	powerLoss := l.AllRebooted(&st.Group) && !slices.ContainsFunc(l.InSync.List(), func(n cluster.MemberNo) bool { return !up(n) || !l.Eligible.Has(n) })
	able := l.InSync
	if !l.Data {
		able = l.Eligible
	}
	for _, n := range able.List() {
		may := l.MayHold(&st.Group, lock.Holder{Node: n, Inc: st.Group.Admission(n).Inc}) == lock.Accepted
		if up(n) && (may || powerLoss) && (!l.Sticky || n == l.Holder.Node) && !c.Distrusts(v.No, n) {
			out.Candidates = append(out.Candidates, st.MemberName(n))
		}
		if up(n) && !l.Eligible.Has(n) {
			out.Unlisted = append(out.Unlisted, st.MemberName(n))
		}
	}
	if out.Quorum && l.Ticket.Elsewhere() {
		out.Unbar = unbar(c, v)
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
		last := c.State().MemberName(v.Lock.Holder.Node)
		return fmt.Sprintf("%s was the last active node at its site and has not confirmed that it stopped (start it, or run %s)", last, api.OpMemberRemove.Command(api.MemberRequest{Name: last}))
	}
	if r := unbar(c, v); r != nil {
		return r.Text + " (" + r.Line() + ")"
	}
	return ""
}

// unbar returns the command that lifts an operator's restriction on this node. Its text names the restriction.
func unbar(c *decide.Core, v *state.Service) *api.Remedy {
	switch self := c.State().Member(c.Self()); {
	case self == nil:
	case self.Drained:
		return api.OpUndrain.Command(api.MemberRequest{Name: self.Name}).On(self.Name, "", "it is drained")
	case c.Avoided(v):
		return api.OpService.Command(api.ServiceRequest{Action: api.ActionAllow, Service: v.Name}).On(self.Name, "", "the service is set to avoid it")
	case v.Stopped:
		return api.OpService.Command(api.ServiceRequest{Action: api.ActionStart, Service: v.Name}).On(self.Name, "", "the service is stopped at its site")
	case v.Lock.Held:
		return api.OpService.Command(api.ServiceRequest{Action: api.ActionClear, Service: v.Name}).On(self.Name, "", "the service is held at its site")
	}
	return nil
}

func SharedNamed(all []Shared, name string) *Shared {
	for i := range all { // slices.IndexFunc would copy each element
		if all[i].Name == name {
			return &all[i]
		}
	}
	return nil
}
