package sim

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// freezePoint is the step of a site switchover at which a test freezes the daemon.
type freezePoint int

const (
	afterHandover freezePoint = iota + 1 // the heir has the last write, and the log has no Vacate yet
	beforeRelease
	beforeGive // the handover has begun, and only the command stalls
)

func TestAMoveThatWasFrozenDoesNotReleaseTheTicketOfALaterOne(t *testing.T) {
	t.Run("after the handover", func(t *testing.T) { resumeDuringALaterMove(t, afterHandover, ticket.Release) })
	t.Run("before the release", func(t *testing.T) { resumeDuringALaterMove(t, beforeRelease, ticket.Release) })
}

func TestAMoveThatWasFrozenDoesNotCancelALaterOne(t *testing.T) {
	resumeDuringALaterMove(t, beforeRelease, ticket.TakeBack)
}

// resumeDuringALaterMove freezes a move. The site takes the ticket back, and accepts writes that the heir does not
// receive. When a second command has stopped the service, the first node resumes and catches up from a snapshot,
// so it never sees that the service ran. Its move must fail without committing the forbidden operation.
func resumeDuringALaterMove(t *testing.T, at freezePoint, forbidden ticket.Op) {
	resumed := 0
	for seed := uint64(1); seed <= 12; seed++ {
		playCalmSites(t, seed, func(p *pair, run func(time.Duration), until func(func() bool) bool) {
			paris := p.sites[0]
			first := paris.acting().daemon.(*daemon)
			first.freezesAt = at
			first.siteSwitchover()
			if !until(func() bool { return first.h.paused && paris.acting() != nil && paris.acting() != first.h }) {
				return
			}
			p.cutLines(0, 1)
			run(3 * time.Second)
			second, stopped := paris.acting().daemon.(*daemon), false
			second.command("give", func(ctx context.Context) error {
				var orders []tickets.Order
				for _, part := range second.parts("", nil) {
					orders = append(orders, part.Order)
				}
				_, err := second.keeper.Give(ctx, orders...)
				stopped = err == nil
				return err
			})
			if !until(func() bool { return stopped }) {
				return
			}
			resumed++
			before := p.res.Accepted[forbidden]
			first.resumeFromSnapshotOf(second)
			failed := until(func() bool { return p.res.Moves["site switchover failed"]+p.res.Moves["group switchover failed"] > 0 })
			if p.res.Accepted[forbidden] != before {
				t.Errorf("seed %d: the first move has ended the second one", seed)
			} else if !failed {
				t.Errorf("seed %d: the first move has not failed", seed)
			}
			run(30 * time.Second)
		})
	}
	if resumed < 3 {
		t.Errorf("the first move resumed during the second one in only %d seeds", resumed)
	}
}

// A switchover within the site completes the handover of a move that has stalled before its Give. The first node
// freezes, and catches up from a snapshot in which the lock is vacant, so it never sees that another node has served.
func TestAMoveDoesNotRelyOnTheHandoverOfAnEarlierTenure(t *testing.T) {
	resumed := 0
	for seed := uint64(1); seed <= 12; seed++ {
		playCalmSites(t, seed, func(p *pair, run func(time.Duration), until func(func() bool) bool) {
			paris := p.sites[0]
			first := paris.acting().daemon.(*daemon)
			first.freezesAt = beforeGive
			first.siteSwitchover()
			if !until(func() bool { return first.freezesAt == afterHandover }) || first.wan.handOver == nil { // a group
				return
			}
			until(func() bool {
				if !first.h.paused {
					first.switchover()
				}
				return first.h.paused
			})
			if !until(func() bool { return paris.acting() != nil && paris.acting() != first.h }) {
				return
			}
			p.cutLines(0, 1)
			run(3 * time.Second)
			second := paris.acting().daemon.(*daemon)
			second.command("give", func(ctx context.Context) (err error) {
				first.lateGive, err = second.keeper.Give(ctx, byOperator)
				return err
			})
			if !until(func() bool { return first.lateGive != nil }) {
				return
			}
			resumed++
			first.resumeFromSnapshotOf(second)
			run(30 * time.Second)
		})
	}
	if resumed < 3 {
		t.Errorf("the move resumed in only %d seeds", resumed)
	}
}

// playCalmSites runs a script on two sites without random faults or commands, once paris serves.
func playCalmSites(t *testing.T, seed uint64, script func(p *pair, run func(time.Duration), until func(func() bool) bool)) {
	r := playSites(Options{Seed: seed}, func(p *pair, all [3]*world) {
		for _, w := range all {
			w.healed = true
		}
		p.restless, p.unattended = true, true
		p.build()
		run := func(d time.Duration) { runTogether(all, p.sites[0].t+int64(d)) }
		run(30 * time.Second)
		script(p, run, func(done func() bool) bool {
			for i := 0; i < 800 && !done(); i++ {
				run(100 * time.Millisecond)
			}
			return done()
		})
	})
	if r.Err != nil {
		t.Errorf("seed %d: %v", seed, r.Err)
	}
}

func (d *daemon) resumeFromSnapshotOf(other *daemon) {
	d.h.inbox, d.h.behind = nil, math.MaxInt64
	d.h.resume()
	d.h.w.installSnapshot(d.h, other.h)
	d.h.behind = 0
}

// stallingTickets delays a step of a move, if a test asks for that.
type stallingTickets struct {
	*tickets.Keeper
	d *daemon
}

// Give can stand for a proposal that reaches the log late. The test then commits it on another node.
func (s stallingTickets) Give(ctx context.Context, orders ...tickets.Order) (*tickets.Move, error) {
	d := s.d
	if d.freezesAt != beforeGive {
		return s.Keeper.Give(ctx, orders...)
	}
	for d.freezesAt = afterHandover; d.lateGive == nil || d.h.ticket().Phase != ticket.Leaving; {
		if err := d.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
	}
	return d.lateGive, nil
}

func (s stallingTickets) Release(ctx context.Context, m *tickets.Move, parts ...tickets.Part) ([]ticket.Word, error) {
	if d := s.d; d.freezesAt == beforeRelease {
		d.h.pause(time.Hour)
		d.h.call(d.waker())
		_ = d.block(d.ctx) // the release reports a crash
	}
	return s.Keeper.Release(ctx, m, parts...)
}
