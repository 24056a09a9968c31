package lock

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

// Power fencing (rules F1 to F7 in docs/protocol.md) protects effects that outlive a lease, such as a mounted file system. Everything in
// this file only adds conditions to a Grant. Nothing here lets a Grant do without the promises.

// Attempt is a request to power off a node. It is in the log from the request until its end.
type Attempt struct {
	ID      uint64            `pb:"1"`
	Target  Holder            `pb:"2"` // the run that was admitted at the time of the request
	By      Holder            `pb:"3"` // the run that executes the agents
	Service cluster.ServiceNo `pb:"4"` // the service that caused it,
	Epoch   cluster.Epoch     `pb:"5"` // and its epoch at that time
	Started bool              `pb:"6"` // an agent may be running
}

// Require turns required fencing on or off. From now on, the holder may create lasting effects (F1).
func (s *Service) Require(on bool) {
	switch {
	case !on:
		s.Unclean = Holder{}
	case !s.Required && s.Holder.Inc != 0:
		s.Unclean = s.Holder
	}
	s.Required = on
}

// AwaitsFence reports whether a Grant to a node must wait until another node has cleaned up or is off (F1).
func (s *Service) AwaitsFence(to cluster.MemberNo) bool {
	return s.Unclean.Node != 0 && s.Unclean.Node != to
}

// Cleaned records that a node has removed all lasting effects, and will create none in epoch e (F2).
func (s *Service) Cleaned(g *Group, e cluster.Epoch, by Holder) Result {
	switch {
	case e != s.Epoch:
		return StaleEpoch
	case g.Admission(by.Node).Inc != by.Inc:
		return NotAdmitted
	case by.Node == 0 || by.Node != s.Unclean.Node:
		return NotHolder
	}
	s.Unclean = Holder{}
	return Accepted
}

// PoweredOff records that a node was off at some time after the given run was admitted (F3). That stays true forever, and says nothing
// about later runs, so a confirmation may arrive at any time.
func (s *Service) PoweredOff(run Holder) {
	if s.Unclean.Node == run.Node && s.Unclean.Inc <= run.Inc {
		s.Unclean = Holder{}
	}
}

// AttemptOn returns the attempt to power off a node, or nil.
func (g *Group) AttemptOn(n cluster.MemberNo) *Attempt {
	for i := range g.Attempts {
		if g.Attempts[i].Target.Node == n {
			return &g.Attempts[i]
		}
	}
	return nil
}

// RequestFence opens an attempt (F4). With required fencing, the promises show that the target's lease has ended. Otherwise, the service
// has already been granted to another node.
func (g *Group) RequestFence(s *Service, a Attempt, promises []Promise) Result {
	if r := g.stillWanted(s, &a); r != Accepted {
		return r
	}
	switch {
	case a.By.Node == a.Target.Node || a.Started:
		return Conflict
	case g.AttemptOn(a.Target.Node) != nil, g.AttemptOn(a.By.Node) != nil:
		return BeingFenced
	case s.Required:
		if r := s.Enough(g, promises); r != Accepted {
			return r
		}
	}
	g.Attempts = append(slices.Clip(g.Attempts), a)
	return Accepted
}

// StartFence permits the executing node to run the agents, unless the reason has passed since the request (F5).
func (g *Group) StartFence(s *Service, target cluster.MemberNo, id uint64) Result {
	a := g.AttemptOn(target)
	if a == nil || a.ID != id {
		return Unknown
	}
	r := g.stillWanted(s, a)
	a.Started = a.Started || r == Accepted
	return r
}

// FenceWanted reports whether the reason for an attempt still exists.
func (g *Group) FenceWanted(s *Service, a *Attempt) bool { return g.stillWanted(s, a) == Accepted }

func (g *Group) stillWanted(s *Service, a *Attempt) Result {
	switch {
	case a.Target.Inc == 0, a.By.Inc == 0, g.Admission(a.Target.Node).Inc != a.Target.Inc, g.Admission(a.By.Node).Inc != a.By.Inc:
		return NotAdmitted
	case a.Epoch != s.Epoch:
		return StaleEpoch
	case s.Required && s.Unclean.Node != a.Target.Node, !s.Required && s.Holder.Node == a.Target.Node:
		return Conflict
	}
	return Accepted
}

// EndFence closes an attempt (F6). started says that the proposer knows that no agent of it runs any more. Without that, only an attempt
// that has not started is closed.
func (g *Group) EndFence(target cluster.MemberNo, id uint64, started bool) Result {
	switch a := g.AttemptOn(target); {
	case a == nil || a.ID != id:
		return Unknown
	case a.Started && !started:
		return Conflict
	}
	g.dropAttempts(func(a Attempt) bool { return a.ID == id })
	return Accepted
}

func (g *Group) dropAttempts(drop func(Attempt) bool) {
	if slices.ContainsFunc(g.Attempts, drop) {
		g.Attempts = slices.DeleteFunc(slices.Clone(g.Attempts), drop)
	}
}
