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
		r := playSites(Options{Seed: seed}, func(p *pair, all [3]*world) {
			for _, w := range all {
				w.healed = true // no random faults or commands
			}
			p.restless, p.unattended = true, true
			p.build()
			paris := p.sites[0]
			run := func(d time.Duration) { runTogether(all, paris.t+int64(d)) }
			until := func(done func() bool) bool {
				for i := 0; i < 800 && !done(); i++ {
					run(100 * time.Millisecond)
				}
				return done()
			}
			run(30 * time.Second)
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
			first.h.inbox, first.h.behind = nil, math.MaxInt64
			first.h.resume()
			paris.installSnapshot(first.h, second.h)
			first.h.behind = 0
			failed := until(func() bool { return p.res.Moves["site switchover failed"]+p.res.Moves["group switchover failed"] > 0 })
			if p.res.Accepted[forbidden] != before {
				t.Errorf("seed %d: the first move has ended the second one", seed)
			} else if !failed {
				t.Errorf("seed %d: the first move has not failed", seed)
			}
			run(30 * time.Second)
		})
		if r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
	}
	if resumed < 3 {
		t.Errorf("the first move resumed during the second one in only %d seeds", resumed)
	}
}

// stallingTickets freezes the daemon just before a release, if a test asks for that.
type stallingTickets struct {
	*tickets.Keeper
	d *daemon
}

func (s stallingTickets) Release(ctx context.Context, m *tickets.Move, parts ...tickets.Part) ([]ticket.Word, error) {
	if d := s.d; d.freezesAt == beforeRelease {
		d.h.pause(time.Hour)
		d.h.call(d.waker())
		_ = d.block(d.ctx) // the release reports a crash
	}
	return s.Keeper.Release(ctx, m, parts...)
}
