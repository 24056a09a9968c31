package tickets

import (
	"errors"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
)

// Both moves run on the same node, and the service does not run between them.
func TestOnlyTheCurrentMoveCanReleaseOrTakeBack(t *testing.T) {
	for name, meanwhile := range map[string]func(*lyon){
		"nothing else changes": func(*lyon) {},
		"the revision and the epoch rise": func(l *lyon) {
			l.changeService(func(s *state.Service) { s.Lock.Ticket.Rev += 3; s.Lock.Epoch++ })
		},
		"the events are no longer retained": func(l *lyon) {
			l.Read(func(c *decide.Core) { c.State().Events = nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
				l.inherit()
				k, ctx, db := l.keeper, t.Context(), Part{Order: orderFor("db"), Node: "a"}
				give := func() *Move {
					m, err := k.Give(ctx, db.Order)
					if err != nil {
						t.Fatal(err)
					}
					return m
				}
				first := give()
				if err := k.TakeBack(ctx, first, db.Order); err != nil {
					t.Fatal(err)
				}
				second := give()
				meanwhile(l)
				if _, err := k.Release(ctx, first, db); !errors.Is(err, ErrSuperseded) {
					t.Errorf("Release of the first move: %v", err)
				}
				if err := k.TakeBack(ctx, first, db.Order); !errors.Is(err, ErrSuperseded) {
					t.Errorf("TakeBack of the first move: %v", err)
				}
				if _, err := k.Release(ctx, second, db); err != nil || l.record().Phase != ticket.Released {
					t.Errorf("Release of the second move: %v, phase %v", err, l.record().Phase)
				}
			})
		})
	}
}
