package node

import (
	"context"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/dispatch"
)

// Do carries out what the core answers for this machine. It runs on the loop: what must be at once, the deadline page and the gate, is
// done here by one system call each; everything else is handed to the service's own goroutine.
func (n *Node) Do(a decide.Action) {
	switch a := a.(type) {
	case decide.Announce: // members came back: the network is told again who has the addresses
		wake(n.announceNow)
	case decide.Joined:
		n.admitted.Store(true)
		wake(n.urgent)
		n.specChanged()
	case decide.SpecChanged:
		n.specChanged()
	case decide.CleanUp, decide.PowerOff, decide.PowerOn:
		n.doFencing(a)
	case decide.Begin:
		dispatch.Do(dispatchNode{n}, a)
		n.operator.Jobs.InterruptDrills()
	case decide.OrderDone:
		n.orderDone(a)
	case decide.Alarm:
		if a.Clear {
			n.end(a.Code, a.Object)
		} else {
			n.raiseAlarm(a.Alarm)
		}
	default:
		dispatch.Do(dispatchNode{n}, a)
	}
}

// Renewed is told of the deadlines that have grown before anything else is done with them. It runs on the loop.
func (n *Node) Renewed(a decide.Extend) { dispatch.Renewed(dispatchNode{n}, a) }

// dispatchNode is the node as a dispatch.Node.
type dispatchNode struct{ n *Node }

func (d dispatchNode) StepNow(e decide.Event) { d.n.m.StepNow(e) }
func (d dispatchNode) Reconcile()             { d.n.specChanged() }

func (d dispatchNode) Go(f func(context.Context)) {
	d.n.run.Go(func() error { f(d.n.ctx); return nil })
}

func (d dispatchNode) Service(no cluster.ServiceNo) dispatch.Service {
	d.n.mu.Lock()
	defer d.n.mu.Unlock()
	out := dispatch.Service{Unmade: d.n.unmade[no]}
	if s := d.n.services[no]; s != nil {
		if out.Runner, out.Data = s.Runner, s.vol; s.db != nil {
			out.Facts = s.db.SetFacts
		}
	}
	if s := d.n.ending[no]; s != nil {
		out.Ending = s.Runner
	}
	return out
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
	if cmd.CheckPause != nil || cmd.Grant != nil && n.isUnlisted(cmd.Grant.Service) {
		n.specChanged()
	}
	n.noteMove(cmd, o)
	if o.Decision != 0 && n.moves != nil {
		n.moves.Applied(n.m.StateNow(), o.Decision)
	}
	if cmd.Decision != nil { // the last steps of a move are recorded when the service is ready
		wake(n.recheckNow)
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

// isUnlisted reports whether this node has kept a service only for its tenure, after the spec has removed the node from it. It runs on the loop.
func (n *Node) isUnlisted(no cluster.ServiceNo) bool {
	s := n.byNo(no)
	return s != nil && !slices.Contains(s.LatestSpec().Nodes, n.dir.Identity.Name)
}

// specChanged makes the services of this node those of the spec, on the goroutine that does so.
func (n *Node) specChanged() { wake(n.reconcileNow) }
