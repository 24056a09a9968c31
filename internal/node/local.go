package node

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/rt"
)

// Do carries out what the core answers for this machine. It runs on the loop: what must be at once, the deadline page and the gate, is
// done here by one system call each; everything else is handed to the service's own goroutine.
func (n *Node) Do(a decide.Action) {
	switch a := a.(type) {
	case decide.Begin:
		n.beginTenure(a)
	case decide.Extend:
		n.with(a.Service, func(s *hosted) { s.Extend(a) })
	case decide.Lower:
		var err error // nil: it is shut, because it is being made anew
		if s := n.byNo(a.Service); s != nil {
			err = s.Lower(a)
		}
		n.m.StepNow(decide.Lowered{Service: a.Service, Epoch: a.Epoch, Err: err})
	case decide.Bumped:
		n.with(a.Service, func(s *hosted) { s.Bump(a) })
	case decide.Close:
		n.closeTenure(a)
	case decide.Prepare:
		n.prepare(a)
	case decide.Restore:
		n.with(a.Service, func(s *hosted) { s.OrderRestore(a) })
	case decide.Restart:
		n.with(a.Service, func(s *hosted) { s.OrderRestart(a) })
	case decide.Standby:
		n.with(a.Service, func(s *hosted) { s.OrderStandby() })
	case decide.Announce: // members came back: the network is told again who has the addresses
		wake(n.announceNow)
	case decide.Joined:
		wake(n.urgent)
		n.specChanged()
	case decide.SpecChanged:
		n.specChanged()
	case decide.OrderDone:
		n.orderDone(a)
	case decide.FactsChanged:
		if s := n.byNo(a.Facts.Service); s != nil && s.vol != nil {
			s.vol.SetFacts(a.Facts)
		}
	case decide.GoAlone:
		if s := n.byNo(a.Service); s != nil && s.vol != nil {
			s.vol.GoAlone()
		}
	case decide.Alarm:
		if a.Clear {
			n.end(a.Code, a.Object)
		} else {
			n.raiseAlarm(a.Alarm)
		}
	}
}

// with does something with a service if this node has it.
func (n *Node) with(no cluster.ServiceNo, f func(*hosted)) {
	if s := n.byNo(no); s != nil {
		f(s)
	}
}

// prepare has a service made ready to be given away. One that this node does not have has nothing that would have to be stopped; one that is being made anew has not been
// opened yet, and is asked again.
func (n *Node) prepare(a decide.Prepare) {
	done := decide.Drained{Service: a.Service, Epoch: a.Epoch, Try: a.Try}
	switch s := n.byNo(a.Service); {
	case n.isRemaking(a.Service):
		done.Err = decide.ErrMadeAnew
	case s != nil:
		s.OrderPrepare(a)
		return
	}
	n.m.StepNow(done)
}

func (n *Node) beginTenure(a decide.Begin) {
	s := n.byNo(a.Service)
	if s == nil {
		n.mu.Lock()
		err := n.unmade[a.Service]
		n.mu.Unlock()
		if err != nil {
			n.m.StepNow(unable(a.Service, err))
		}
		return
	}
	s.BeginTenure(a)
}

// Renewed is told of the deadlines that have grown before anything else is done with them. It runs on the loop.
func (n *Node) Renewed(a decide.Extend) {
	n.with(a.Service, func(s *hosted) { s.ExtendPage(a) })
}

func (n *Node) closeTenure(a decide.Close) {
	s := n.byNo(a.Service)
	if s == nil {
		n.closeEnding(a)
		return
	}
	s.CloseTenure(a)
	n.specChanged() // it may be one that this node is no longer to have
}

// closeEnding answers the order to shut a service that this node does not have now: at once, or when what it had of it has ended.
func (n *Node) closeEnding(a decide.Close) {
	n.mu.Lock()
	s := n.ending[a.Service]
	n.mu.Unlock()
	if s == nil {
		n.m.StepNow(decide.Shut{Service: a.Service, Epoch: a.Epoch})
		return
	}
	n.run.Go(func() error {
		s.TellShut(n.ctx, a.Epoch)
		return nil
	})
}

// mayServe says whether the lease of a service here lasts still.
func (n *Node) mayServe(no cluster.ServiceNo) bool {
	s := n.byNo(no)
	return s != nil && s.MayServe(rt.Now())
}

// Applied follows the log.
func (n *Node) Applied(index uint64, cmd *state.Command, o state.Outcome) {
	if a := cmd.AckAlarm; a != nil && o.Err() == nil {
		n.alerts.Ack(a.Code, a.Object)
	}
	if cmd.CheckPause != nil {
		n.specChanged()
	}
	n.noteMove(cmd, o)
	if o.Decision != 0 && n.moves != nil {
		n.moves.Applied(n.m.StateNow(), o.Decision)
	}
	n.news.applied(index)
	if n.sites != nil && n.m.StateNow().LastGuest > 0 { // a cluster that was never linked wakes nobody
		n.sites.Applied(index)
	}
	if cmd.Grant != nil {
		if s := n.byNo(cmd.Grant.Service); s != nil {
			n.metrics.granted(s.Name, cmd, o)
		}
	}
}

// specChanged makes the services of this node those of the spec, on the goroutine that does so.
func (n *Node) specChanged() { wake(n.reconcileNow) }
