package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/residue"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
)

const (
	sweepEvery  = 10 * time.Second
	straySource = "ocf"
)

// sweeps is the schedule of a standby's OCF probes. The goroutine that sets running owns the other fields.
type sweeps struct {
	running atomic.Bool
	spec    *cluster.ServiceSpec // at the last complete sweep
	next    cluster.Instant
}

// lookForStrays probes the OCF resources of a service in the background, if it is not active here and a probe is due. The service is not
// protected until the first probes have found them stopped.
func (n *Node) lookForStrays(s *hosted) {
	if !s.sweeps.running.CompareAndSwap(false, true) {
		return
	}
	sv := s.Spec()
	if s.IsActive() || len(sv.ExclusiveAgents()) == 0 {
		s.Needs.ClearDoubt(straySource)
		s.sweeps.spec, s.sweeps.next = sv, 0
		s.sweeps.running.Store(false)
		return
	}
	if s.sweeps.spec == nil {
		s.Needs.SetDoubt(straySource, service.Doubt{Why: "its OCF resources have not been probed yet", StaysReady: true, HasAlarm: true})
	}
	if s.sweeps.spec == sv && rt.Now() < s.sweeps.next || !n.admitted.Load() || n.ledger.Has(s.Name) {
		s.sweeps.running.Store(false)
		return
	}
	n.run.Go(func() error {
		defer s.sweeps.running.Store(false)
		n.sweep(s, sv)
		return nil
	})
}

func (n *Node) sweep(s *hosted, sv *cluster.ServiceSpec) {
	strays, ok := supervise.Sweep(n.ctx, sv, n.ocfGroup(), func() bool { return n.managesNow(s.No) })
	if !ok {
		return
	}
	self, active := n.dir.Identity.Name, false
	var doubts []service.Doubt
	for _, x := range strays {
		what := fmt.Sprintf("the resource of process %s (%s)", x.Process, x.Found.Agent)
		switch {
		case x.Last.Stopped() && x.Found.Active():
			n.recordEvent(state.Event{Kind: "resource-stopped", Object: s.Name, Severity: "warn",
				Text: fmt.Sprintf("%s was active on %s, which is a standby of %s, and has been stopped. Make sure that only hanode starts it", what, self, s.Name)})
		case x.Last.Stopped():
		case x.Last.Active() || x.Found.Active():
			active = true
			doubts = append(doubts, service.Doubt{Why: what + " is active outside hanode's control", Remedy: "stop it on " + self + ", and make sure that only hanode starts it"})
		default:
			doubts = append(doubts, service.Doubt{Why: fmt.Sprintf("the state of process %s is unknown: %v", x.Process, x.Last),
				Remedy: "fix the cause on " + self + "; monitor must return 7 where the resource is stopped"})
		}
	}
	if err := residue.FindAgentMounts(sv.ExclusiveAgents()...); !active && errors.Is(err, residue.ErrForeign) && !n.ledger.Has(s.Name) {
		active, doubts = true, append(doubts, service.Doubt{Why: err.Error(), Remedy: "unmount it on " + self + ", and remove it from /etc/fstab"})
	}
	s.sweeps.spec, s.sweeps.next = sv, rt.Now().Add(sweepEvery)
	if len(doubts) == 0 {
		s.Needs.ClearDoubt(straySource)
		return
	}
	s.sweeps.next = rt.Now().Add(service.LookAgain)
	why, remedy := service.JoinDoubts(doubts)
	s.Needs.SetDoubt(straySource, service.Doubt{Why: why, Remedy: remedy, StaysReady: !active})
}

// managesNow reports whether a service is neither stopped nor paused. Otherwise, an operator may be running its resources manually.
func (n *Node) managesNow(no cluster.ServiceNo) bool {
	return member.Ask(n.m, func(c *decide.Core) bool {
		s := c.State().Service(no)
		return s != nil && !s.Stopped && s.PausedUntil <= time.Now().UnixMilli()
	})
}
