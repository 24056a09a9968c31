package tickets

import (
	"errors"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/site"
)

// A new run of lyon's only node is not confirmed, as after a power failure of the site.
func (l *lyon) loseConfirmation() {
	l.Read(func(c *decide.Core) { c.State().ServiceByName("db").Lock.Ticket.Restarted(c.Self()) })
}

func TestAReleaseCompletesOneMoveOnly(t *testing.T) {
	order := func() Order { return Order{Service: "db", Who: "root", Decision: &state.Decision{Service: "db"}} }
	t.Run("after it was used", func(t *testing.T) {
		runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
			l.keeper.sleep(t.Context(), time.Minute)
			if _, err := l.keeper.Take(t.Context(), order(), "c", l.concededRelease()); err != nil {
				t.Fatal(err)
			}
			l.loseConfirmation()
			var refused *site.Refused
			if _, err := l.keeper.Claim(t.Context(), order(), l.concededRelease()); !errors.As(err, &refused) || l.record().Term != 1 {
				t.Errorf("paris may have taken over meanwhile, and the repeated claim returns %v", err)
			}
		})
	})
	t.Run("after the heir took the ticket without confirmation", func(t *testing.T) {
		runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
			word := ticket.Word{Turn: parisWord.Turn + 1, Arbiter: "x", Heir: "c"}
			if _, err := l.keeper.Take(t.Context(), order(), "c", Basis{Released: &word}); err != nil {
				t.Fatal(err)
			}
			if _, err := l.keeper.Claim(t.Context(), order(), l.concededRelease()); err != nil || !l.record().Allows(1) {
				t.Errorf("the claim returns %v, and the ticket is %+v", err, l.record())
			}
		})
	})
}

func (l *lyon) concededRelease() Basis {
	return Basis{Conceded: ticket.Concession{Term: 1, Released: true, For: read(l.keeper, ownRun)}}
}
