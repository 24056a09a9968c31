package tickets

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/site"
)

// fixedArbiter gives the same answers to every request.
type fixedArbiter []ticket.Answer

func (a fixedArbiter) Ask(context.Context, string, []ticket.Question) ([]ticket.Answer, error) {
	return a, nil
}

// withoutCore discards the answers that a Keeper passes on to the core.
type withoutCore struct{ Env }

func (withoutCore) Step(decide.Event) {}

func TestAGroupNeedsTheArbitersVoteForEveryMember(t *testing.T) {
	yes, no := ticket.Answer{Yes: true, Silent: time.Minute}, ticket.Answer{Wait: 4 * time.Second, Silent: time.Second}
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		group, err := l.keeper.lookAt("db", "db", "db")
		if err != nil {
			t.Fatal(err)
		}
		group[1].name, group[2].name = "app", "web"
		keeper := func(answers ...ticket.Answer) *Keeper {
			return NewIn(withoutCore{l}, Config{Log: slog.New(slog.DiscardHandler), Arbiter: fixedArbiter(answers)})
		}
		for _, c := range [][]ticket.Answer{{yes, yes, yes, yes}, {no, yes, yes, no}, {yes, no, yes, no}, {yes, yes, no, no}} {
			k, want := keeper(c[:3]...), c[3]
			if got, err := k.vote(t.Context(), group, ticket.Vote); err != nil || got != want {
				t.Errorf("the votes %+v count as %+v, %v", c[:3], got, err)
			}
			if err := k.declaredVote(t.Context(), group, true); (err == nil) != want.Yes {
				t.Errorf("with the votes %+v, a declared failover returns %v", c[:3], err)
			}
		}
		if _, err := keeper(yes).vote(t.Context(), group, ticket.Vote); !errors.Is(err, site.ErrUnreached) {
			t.Errorf("one answer to three questions returns %v", err)
		}
		wantRefusal(t, keeper().declaredVote(t.Context(), group, false), "the arbiter must agree")
		wantRefusal(t, keeper(yes, yes, ticket.Answer{}).declaredVote(t.Context(), group, false), "a more recent move")
		group[2].Arbiter = "another"
		wantRefusal(t, keeper(yes, yes, yes).declaredVote(t.Context(), group, true), "the ticket changed")
	})
}
