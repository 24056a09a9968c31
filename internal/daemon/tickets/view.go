package tickets

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/site"
)

// view is what this node knows of one ticket at one moment.
type view struct {
	ticket.Record
	name    string
	now     cluster.Instant
	agent   ticket.Agent
	spec    *cluster.ServiceSpec
	move    state.SiteMove
	self    string // this node's name
	run     ticket.RunID
	active  string // the node that holds the lock; "": everything is shut
	arbiter string // the id of the arbiter that this site has joined
	unable  string // why this node would not take over automatically
	epoch   cluster.Epoch
	givenAt uint64 // see giveIndex
	unused  bool   // no node was granted the service since the ticket arrived
	resting string // completes "the service is", such as "stopped"; "": it may fail over
}

func refuse(do, why string, words ...any) error {
	return &site.Refused{Why: fmt.Sprintf(why, words...), Do: do}
}

const seeStatus = "check hanode site status"

func (k *Keeper) look(service string) (*view, error) {
	views, err := k.lookAt(service)
	if err != nil {
		return nil, err
	}
	return views[0], nil
}

// lookAt returns views of the same moment.
func (k *Keeper) lookAt(services ...string) ([]*view, error) {
	views := read(k, func(c *decide.Core) (views []*view) {
		for _, service := range services {
			v := k.viewOf(c, service)
			if v == nil {
				break
			}
			views = append(views, v)
		}
		return views
	})
	if len(views) < len(services) {
		return nil, refuse("check hanode status", "%s is not replicated between sites, or this node has not connected to its cluster yet", services[len(views)])
	}
	return views, nil
}

func (k *Keeper) viewOf(c *decide.Core, service string) *view {
	agent, ok := c.Agent(service)
	if !ok {
		return nil
	}
	st := c.State()
	s := st.ServiceByName(service)
	v := &view{Record: s.Lock.Ticket, name: service, now: k.env.Now(), agent: agent, move: s.SiteMove,
		spec: st.Compiled().Service(service), self: st.MemberName(c.Self()), run: ownRun(c), arbiter: st.ArbiterID()}
	v.unable, v.epoch, v.unused = c.WhyNoTakeover(service), s.Lock.Epoch, st.NeverServed(s)
	if n := s.Lock.Holder.Node; n != 0 {
		v.active = st.MemberName(n)
	}
	v.resting, v.givenAt = k.resting(s), giveIndex(st, s)
	for _, m := range st.GroupOf(s) {
		if how := k.resting(m); v.resting == "" && how != "" {
			v.resting = fmt.Sprintf("in a group with %s, which is %s", m.Name, how)
		}
	}
	return v
}

func (k *Keeper) resting(s *state.Service) string {
	switch {
	case s.Stopped:
		return "stopped"
	case s.Lock.Held:
		return "held"
	case s.PausedUntil > k.env.Wall().UnixMilli():
		return "paused"
	}
	return ""
}

// await returns the first view for which done is true.
func (k *Keeper) await(ctx context.Context, service string, done func(*view) bool) (*view, error) {
	for {
		changed := k.env.Changed()
		v, err := k.look(service)
		if err != nil || done(v) {
			return v, err
		}
		if err := k.env.Wait(ctx, changed); err != nil {
			return nil, err
		}
	}
}

// Standing is how a ticket stands, for people. A sentence is "" where it does not apply.
type Standing struct {
	Waits        string        // why this node may not serve although its site holds the ticket
	NotAutomatic string        // why the ticket is manual although the spec says automatic
	NoTakeover   string        // why this site does not take over from a holder whose time has run out
	ArbiterHeard time.Duration // since the arbiter answered this node; -1: it has not
	HolderSilent time.Duration // since the arbiter heard the holder; -1: not known

	Claimant ticket.Claimant // this run, as the user of a concession code
	PeerRuns []ticket.RunID  // the last known runs of the other site
}

// Standing tells of one service. It must not be called on the member's loop.
func (k *Keeper) Standing(service string) Standing {
	s := Standing{ArbiterHeard: -1, HolderSilent: -1}
	v, err := k.look(service)
	if err != nil {
		return s
	}
	s.Waits, s.NotAutomatic = v.waits(), v.notAutomatic()
	s.Claimant, s.PeerRuns = k.claimant(v), k.runsAt(v.Other)
	heard := v.agent.Arbiter
	if heard.At != 0 {
		s.ArbiterHeard = v.now.Sub(heard.At)
	}
	if heard.Lately(v.now) {
		s.HolderSilent = heard.Silent
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if t := k.takeovers[v.unit()]; t != nil && v.due() {
		s.NoTakeover = t.whyNot
	} else if v.Phase == ticket.Away && v.Mode == ticket.Automatic && v.now.Sub(max(v.agent.Site.At, v.agent.Started)) > v.spec.TicketTime() {
		s.NoTakeover = v.noVote()
	}
	return s
}

func (v *view) waits() string {
	switch {
	case v.Phase != ticket.Here:
	case !v.Allows(v.agent.Self.Node) && v.agent.Site.Lately(v.now):
		return fmt.Sprintf("%s is reachable but has not confirmed that %s is stopped there; it may have no quorum, or its last active node may be down. Check hanode status at that site", v.Other, v.name)
	case !v.Allows(v.agent.Self.Node):
		return fmt.Sprintf("%s may have taken over %s while this site was down, and this cannot be ruled out yet", v.Other, v.name)
	case v.now >= v.agent.Deadline(&v.Record):
		return fmt.Sprintf("the arbiter did not renew the ticket within site_timeout, so %s may have taken over %s", v.Other, v.name)
	}
	return ""
}

func (v *view) notAutomatic() string {
	unable, recovering := v.agent.OtherSiteUnable(v.now)
	switch {
	case v.spec.SiteFailover != "automatic":
		return ""
	case v.arbiter == "":
		return "this site has not joined an arbiter"
	case v.resting != "":
		return "the service is " + v.resting
	case v.Arbiter != v.arbiter || v.Seat != ticket.Agreed:
		return "the two sites have not agreed on an arbiter yet"
	case !v.agent.Arbiter.Lately(v.now):
		return "the arbiter is unreachable from " + v.self
	case v.Mode == ticket.Automatic:
		return ""
	case !v.agent.Site.Lately(v.now):
		return v.Other + " is unreachable"
	case v.Holds() && unable != "":
		return v.Other + " would be unable to take over: " + unable
	case v.Holds() && recovering:
		return fmt.Sprintf("%s is able to take over again; automatic mode resumes once it has been stable for %v", v.Other, ticket.AbleAgainAfter)
	case v.unable != "":
		return "this site would be unable to take over: " + v.unable
	}
	return "waiting for an active node to have stable contact with both the arbiter and the other site"
}

// noVote says why the arbiter gives no vote against a holder that this node does not hear.
func (v *view) noVote() string {
	switch heard := v.agent.Arbiter; {
	case !heard.Lately(v.now):
		return "the arbiter is also unreachable"
	case heard.Silent < 0:
		return fmt.Sprintf("the arbiter has had no contact with %s since the arbiter started", v.Other)
	}
	return ""
}
