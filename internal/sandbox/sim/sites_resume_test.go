package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// In every second seed, the other nodes of lyon miss the last writes. No operator helps, and I2 covers the result.
func TestAMoveThatLosesItsHeirContinuesOrReturns(t *testing.T) {
	var endedAt [2]int
	for seed := uint64(1); seed <= 40; seed++ {
		playCalmSites(t, seed, func(p *pair, run func(time.Duration), until func(func() bool) bool) {
			paris, lyon := p.sites[0], p.sites[1]
			if len(lyon.hosts) < 3 {
				return // it would lose its quorum
			}
			if seed%2 == 0 {
				for _, h := range lyon.nodes()[1:] {
					h.daemon.(*daemon).wan.received.sent = paris.t + int64(time.Hour) // it ignores older frames
				}
				run(5 * time.Second)
			}
			paris.acting().daemon.(*daemon).siteSwitchover()
			last := []ticket.Op{ticket.Release, ticket.Inherit}[seed/2%2]
			for i := 0; i < 300_000 && p.res.Accepted[last] == 0; i++ {
				run(100 * time.Microsecond)
			}
			heir := slices.IndexFunc(lyon.hosts, func(h *host) bool { return h.name == paris.place().released.word.Heir })
			if heir < 0 {
				return
			}
			lyon.hosts[heir].crash()
			if !until(func() bool { return paris.acting() != nil || lyon.acting() != nil }) {
				t.Errorf("seed %d: the service stays down: %+v", seed, lyon.top[1])
			} else if lyon.acting() != nil {
				endedAt[1]++
			} else {
				endedAt[0]++
			}
			run(20 * time.Second)
		})
	}
	if min(endedAt[0], endedAt[1]) < 3 {
		t.Errorf("%d moves returned, and %d continued", endedAt[0], endedAt[1])
	}
}

func TestACodeFromBeforeAFailoverStartsNothing(t *testing.T) {
	tried := 0
	for seed := uint64(1); seed <= 12; seed++ {
		playCalmSites(t, seed, func(p *pair, run func(time.Duration), until func(func() bool) bool) {
			paris, lyon := p.sites[0], p.sites[1]
			p.arbiter.up = false
			paris.acting().daemon.(*daemon).siteSwitchover()
			if !until(func() bool { return lyon.acting() != nil }) {
				return
			}
			run(20 * time.Second)
			p.cutLines(0, 1)
			a, c := paris.nodes()[0], lyon.nodes()[0]
			code := a.ticket().Conceded(ticket.Run{})
			code.For = c.daemon.(*daemon).keeper.Standing(shared).Claimant.Run
			for _, h := range lyon.hosts {
				h.crash()
			}
			run(20 * time.Second)
			a.daemon.(*daemon).declare(a.ticket())
			if !until(func() bool { return paris.acting() != nil }) {
				return
			}
			for _, h := range lyon.hosts {
				h.start()
			}
			run(40 * time.Second)
			d := c.daemon.(*daemon)
			d.proposed = func() {}
			d.command("claim", func(ctx context.Context) error {
				tried++
				_, err := d.keeper.ClaimAll(ctx, d.parts("", func(ticket.Record) tickets.Basis { return tickets.Basis{Conceded: code, ArbiterOff: true} }))
				return err
			})
			run(40 * time.Second)
		})
	}
	if tried < 3 {
		t.Errorf("the code was tried in only %d seeds", tried)
	}
}
