// Package dispatch routes the actions of the deciding core to the runner and the replica of a service.
//
// It runs on the member's loop and never blocks. It also answers for a service that this node does not
// have, or is recreating. The daemon and TestDecidingAndDataTogether both use it.
package dispatch

import (
	"context"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/daemon/data"
)

// Service is what a node has of one service. Every field may be nil.
type Service struct {
	Runner *service.Runner
	Data   *data.Copy
	Facts  func(decide.Facts) // of a database that replicates its own data
	Ending *service.Runner    // a runner that was taken down, until its successor exists
	Unmade error              // why the node cannot create the service
}

// Node is where the services are.
type Node interface {
	Service(cluster.ServiceNo) Service
	StepNow(decide.Event)     // gives the core an event after the current one
	Go(func(context.Context)) // runs a function that may block
	Reconcile()               // requests that the node's services be compared with the spec
}

// Do carries out an action that is about one service, and ignores all others. The deadline page and
// the gate are written at once. Everything else is queued for the service's own goroutine.
func Do(n Node, a decide.Action) {
	switch a := a.(type) {
	case decide.Begin:
		if s := n.Service(a.Service); s.Runner != nil {
			s.Runner.BeginTenure(a)
		} else if s.Unmade != nil {
			n.StepNow(Unable(a.Service, s.Unmade))
		}
	case decide.Extend:
		if r := n.Service(a.Service).Runner; r != nil {
			r.Extend(a)
		}
	case decide.Lower:
		var err error // without a runner the gate is closed already
		if r := n.Service(a.Service).Runner; r != nil {
			err = r.Lower(a)
		}
		n.StepNow(decide.Lowered{Service: a.Service, Epoch: a.Epoch, Err: err})
	case decide.Bumped:
		if r := n.Service(a.Service).Runner; r != nil {
			r.Bump(a)
		}
	case decide.Close:
		closeTenure(n, a)
	case decide.Prepare:
		prepare(n, a)
	case decide.Restore:
		if r := n.Service(a.Service).Runner; r != nil {
			r.OrderRestore(a)
		}
	case decide.Restart:
		if r := n.Service(a.Service).Runner; r != nil {
			r.OrderRestart(a)
		}
	case decide.ResetRestarts:
		if r := n.Service(a.Service).Runner; r != nil {
			r.OrderResetRestarts()
		}
	case decide.Standby:
		if r := n.Service(a.Service).Runner; r != nil && a.Barred {
			r.OrderKill()
		} else if r != nil {
			r.OrderStandby()
		}
	case decide.FactsChanged:
		if s := n.Service(a.Facts.Service); s.Data != nil {
			s.Data.SetFacts(a.Facts)
		} else if s.Facts != nil {
			s.Facts(a.Facts)
		}
	case decide.GoAlone:
		if d := n.Service(a.Service).Data; d != nil {
			d.GoAlone()
		}
	}
}

// Renewed writes an extended deadline to the page, ahead of the other actions of the same step.
func Renewed(n Node, a decide.Extend) {
	if r := n.Service(a.Service).Runner; r != nil {
		r.ExtendPage(a)
	}
}

// Resume opens a service that was just created on a node that holds its lease already.
func Resume(n Node, c *decide.Core, no cluster.ServiceNo, now cluster.Instant, wall int64) {
	look, ok := c.Look(c.View(now, wall), no)
	if r := n.Service(no).Runner; ok && look.Phase == lease.Serving && look.Deadline > now && r != nil && !r.IsActive() {
		r.BeginTenure(decide.Begin{Service: no, Epoch: look.Epoch})
		r.Extend(decide.Extend{Service: no, Epoch: look.Epoch, Grant: look.Grant, Deadline: look.Deadline, TTL: look.TTL, First: true})
	}
}

// Unable tells the core that a service cannot be created on this node.
func Unable(no cluster.ServiceNo, err error) decide.Health {
	return decide.Health{Service: no, Unhealthy: true, GaveUp: err.Error(), Then: "failover"}
}

// prepare gets a service ready to move. Without a runner there is nothing to stop. A service that is
// being recreated refuses, and the core asks again.
func prepare(n Node, a decide.Prepare) {
	done := decide.Drained{Service: a.Service, Epoch: a.Epoch, Try: a.Try}
	switch s := n.Service(a.Service); {
	case s.Ending != nil, s.Runner != nil && !s.Runner.IsActive(): // a new runner is active only after Resume
		done.Err = decide.ErrMadeAnew
	case s.Runner != nil:
		s.Runner.OrderPrepare(a)
		return
	}
	n.StepNow(done)
}

// closeTenure ends a tenure. If the runner is being taken down, the answer waits until it has ended.
func closeTenure(n Node, a decide.Close) {
	switch s := n.Service(a.Service); {
	case s.Runner != nil:
		s.Runner.CloseTenure(a)
		n.Reconcile() // the node may have kept the service only for this tenure
	case s.Ending != nil:
		n.Go(func(ctx context.Context) { s.Ending.TellShut(ctx, a.Epoch) })
	default:
		n.StepNow(decide.Shut{Service: a.Service, Epoch: a.Epoch})
	}
}
