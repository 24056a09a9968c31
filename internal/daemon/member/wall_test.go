package member

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// Row k of the protocol's situations: no role and no lease depends on the wall clock, and who is connected stays so.
func TestAJumpOfAWallClockByTenYearsChangesNoRoleAndKeepsNobodyOut(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		a.apply(t, webSpec)
		eventually(t, "a active", func() bool { return a.active() == 1 })
		began := time.Now()
		const years = 10 * 365 * 24 * time.Hour
		commit := func(h *host, what string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			if _, err := h.m.Commit(ctx, &state.Command{Who: "test", Nop: &state.Nop{}}); err != nil {
				t.Errorf("%s: %v", what, err)
			}
		}
		for _, jump := range []struct {
			h    *host
			what string
			by   time.Duration
		}{{w, "the witness", -years}, {a, "the active", -years}, {a, "the active", years}} { // who hears of a clock that is ahead believes it for half a minute: it is the last
			eventually(t, jump.h.name+" knows that all clocks are right again", func() bool {
				right := 0
				for _, h := range jump.h.m.Health() {
					if h.Known && h.ClockOffset.Abs() < time.Minute {
						right++
					}
				}
				return right == 3
			})
			jump.h.skew.Store(int64(jump.by))
			if now, ok := jump.h.m.AgreedTime(); ok && now.Sub(began).Abs() > time.Hour { // a certificate made by that time is accepted by nobody
				t.Errorf("the clock of %s jumped by %v, and it believes that most clocks say %v", jump.what, jump.by, now)
			}
			for end := time.Now().Add(400 * time.Millisecond); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
				if a.active() != 1 || b.active() != 0 {
					t.Fatalf("the clock of %s jumped by %v: a is active in epoch %d, b in %d", jump.what, jump.by, a.active(), b.active())
				}
			}
			commit(jump.h, "an order of "+jump.what+" whose clock has jumped")

			// A member that starts now makes new handshakes with all.
			other := w
			if jump.h == w {
				other = b
			}
			other.stop()
			other.start()
			eventually(t, "the restarted member is back though the clock of "+jump.what+" jumped by "+jump.by.String(), func() bool {
				ok := false
				_ = other.m.On(func(c *decide.Core) { ok = c.Joined() && c.Alive(1) })
				_ = jump.h.m.On(func(c *decide.Core) { ok = ok && c.Alive(c.State().MemberByName(other.name).No) })
				return ok
			})
			jump.h.skew.Store(0)
		}
	})
}

// A time that was measured a while ago would be taken for that of a clock that is behind.
func TestWhatAMemberTellsOfItsWallClockIsOfThisMoment(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		first := a.m.health.measure().Wall
		a.skew.Store(int64(time.Second))
		if moved := a.m.health.measure().Wall - first; moved < 1000 {
			t.Fatalf("the clock has moved by a second, and the reported time by %d ms", moved)
		}
	})
}
