package service

import (
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/page"
)

// tenure is what the core has said of a service here. The loop writes it, at once, so that an order of a tenure that is over does not begin anything.
type tenure struct {
	active  atomic.Bool
	epoch   atomic.Uint64 // of the present tenure here; 0: none
	grant   atomic.Uint64 // the epoch with which that tenure began
	moving  atomic.Bool   // it is being made ready to be given away: nothing is started for it any more
	until   atomic.Int64  // Instant at which its lease here ends, as the kernel was told; 0: it has none
	since   atomic.Int64  // of the last Begin: time since the zero of the time line
	granted atomic.Int64  // of the last Begin: when it came
	gateBad atomic.Bool   // the gate did not take the last deadline
}

// Gate is what a service needs of netid/gate.
type Gate interface {
	Refresh(cluster.ServiceNo, cluster.Instant) error
	Close(cluster.ServiceNo) error
}

// BeginTenure takes note of a new tenure. What it opens comes with the first Extend.
func (s *Runner) BeginTenure(a decide.Begin) {
	s.epoch.Store(uint64(a.Epoch))
	s.grant.Store(uint64(a.Epoch))
	s.moving.Store(false)
	s.since.Store(int64(a.Since))
	s.granted.Store(int64(s.w.Now()))
}

// ExtendPage writes a deadline that has grown to the page alone: all pages come before the first gate, which may take its time.
func (s *Runner) ExtendPage(a decide.Extend) {
	if last := s.Page.Last(); last.State == page.Active && last.Epoch == a.Epoch && last.Deadline < a.Deadline {
		s.writeDeadline(a)
	}
}

// writeDeadline writes the page, and reads the clock after it: if the earlier deadline had passed by then, a reader may have seen it pass, and the tenure ends. A reader that finds the
// page unchanged after it has read the clock has seen it before it was written.
func (s *Runner) writeDeadline(a decide.Extend) {
	last := s.Page.Last()
	s.Page.SetTTL(a.TTL)
	s.Page.Set(a.Epoch, a.Deadline, page.Active)
	s.until.Store(int64(a.Deadline))
	if last.State == page.Active && last.Deadline <= s.w.Now() {
		s.w.StepNow(decide.Lapsed{Service: a.Service, Epoch: a.Epoch})
	}
}

// Extend opens, or keeps open, until a deadline.
func (s *Runner) Extend(a decide.Extend) {
	if a.Grant != 0 {
		s.grant.Store(uint64(a.Grant))
	}
	if s.epoch.Load() != uint64(a.Epoch) { // its Begin came before the service was made here
		s.since.Store(0)
		s.granted.Store(int64(s.w.Now()))
	}
	s.epoch.Store(uint64(a.Epoch))
	last := s.Page.Last()
	begins := last.State != page.Active
	if begins {
		s.w.Look() // should this daemon die in the next moment, the guard looks often all the same
	}
	s.writeDeadline(a)
	if begins || a.Deadline < last.Deadline {
		s.w.Look()
	}
	if len(s.Addresses) > 0 {
		if err := s.w.Gate.Refresh(s.No, a.Deadline); err != nil {
			s.gateFailed(err)
		} else if s.gateBad.Swap(false) {
			s.w.Clear(alarm.Gate, s.Name)
			s.Needs.ClearDoubt(gateDeadline)
		}
	}
	// The first extension may have come before the service was made here, as when a new spec is granted at once: then this one opens.
	if !a.First && s.active.Load() {
		return
	}
	s.awaitTimeline()
	s.active.Store(true)
	s.w.Log.Info("active", "service", s.Name, "epoch", a.Epoch)
	now := s.w.Now()
	since := time.Duration(s.since.Load()) + now.Sub(cluster.Instant(s.granted.Load()))
	s.orderOnLoop(orderOpen{epoch: a.Epoch, at: now, since: since})
}

// Lower takes back what the gates were given. Where the kernel's gate does not take it, it is open until the deadline of before.
func (s *Runner) Lower(a decide.Lower) error {
	s.Page.Set(a.Epoch, a.Deadline, page.Active)
	s.until.Store(int64(a.Deadline))
	s.w.Look()
	if len(s.Addresses) == 0 {
		return nil
	}
	err := s.w.Gate.Refresh(s.No, a.Deadline)
	if err != nil {
		s.gateFailed(err)
	}
	return err
}

// Bump gives the present tenure a new epoch.
func (s *Runner) Bump(a decide.Bumped) {
	s.epoch.Store(uint64(a.Epoch))
	if last := s.Page.Last(); last.State == page.Active {
		s.Page.Set(a.Epoch, last.Deadline, page.Active)
	}
}

// CloseTenure shuts page and gate at once. The runner answers with Shut when nothing of the service acts any more.
func (s *Runner) CloseTenure(a decide.Close) {
	o := orderClose{epoch: a.Epoch, planned: a.Planned, why: a.Why, passes: cluster.Instant(s.until.Load())}
	st := page.Fenced
	if a.Planned {
		st = page.Draining
	}
	s.Page.Set(a.Epoch, 0, st)
	s.until.Store(0)
	s.w.Look()
	if len(s.Addresses) > 0 {
		if o.gate = s.w.Gate.Close(s.No); o.gate != nil {
			s.gateFailed(o.gate)
		}
	}
	s.active.Store(false)
	s.endOffer()
	s.moving.Store(false)
	s.w.Log.Info("fenced", "service", s.Name, "epoch", a.Epoch, "why", a.Why)
	s.orderOnLoop(o)
}

// OrderPrepare has the runner make the service ready to be given away, or to be stopped. It answers with Drained.
func (s *Runner) OrderPrepare(a decide.Prepare) {
	s.moving.Store(true)
	s.orderOnLoop(orderPrepare{a.Epoch, a.Try, a.Stop, a.Sync})
}

// OrderRestore has it go on here after all.
func (s *Runner) OrderRestore(a decide.Restore) {
	s.moving.Store(false)
	s.orderOnLoop(orderRestore{a.Epoch})
}

// OrderRestart has the processes restarted where they are.
func (s *Runner) OrderRestart(a decide.Restart) {
	s.orderOnLoop(orderRestart{why: a.Why, ordered: a.Ordered, retry: !a.Ordered})
}

// OrderResetRestarts resets the restart counters of the checks and of the processes.
func (s *Runner) OrderResetRestarts() { s.orderOnLoop(orderResetCounts{}) }

// OrderStandby has started what runs on a standby, too.
func (s *Runner) OrderStandby() { s.orderOnLoop(orderStandby{}) }

// gateDeadline is the source of the doubt that gateFailed sets.
const gateDeadline = "gate deadline"

// gateFailed is for a kernel that does not take the deadline any more: the gate shuts by itself at the last one.
func (s *Runner) gateFailed(err error) {
	s.gateBad.Store(true)
	s.w.Raise(alarm.Gate, s.Name, err)
	// Only the next tenure can show that the gate works again, so the node must stay able to take one.
	s.Needs.SetDoubt(gateDeadline, Doubt{Why: "the packet gate rejected a deadline: " + err.Error(), StaysReady: true, HasAlarm: true})
	s.w.Log.Error("cannot update the packet gate", "service", s.Name, "err", err)
}

// MayServe says whether the lease of the service here lasts still.
func (s *Runner) MayServe(now cluster.Instant) bool { return cluster.Instant(s.until.Load()) > now }
