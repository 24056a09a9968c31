package tickets

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/site"
)

var releasedToC = ticket.Word{Turn: parisWord.Turn + 1, Arbiter: "x", Heir: "c"}

// answeringSite is an Env in which paris can be reached.
type answeringSite struct {
	withoutCore
	answer ticket.Answer
}

func (s answeringSite) AskSite(context.Context, string, string, []ticket.Question) ([]ticket.Answer, error) {
	return []ticket.Answer{s.answer}, nil
}

func TestAFailoverWithoutADeclarationNeedsTheOtherSitesRelease(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		take := func(node string, a ticket.Answer) error {
			k := NewIn(answeringSite{withoutCore{l}, a}, l.keeper.cfg)
			return errorOf(k.Take(t.Context(), orderFor("db"), node, Basis{}))
		}
		released := ticket.Answer{Phase: ticket.Released, Word: releasedToC}
		wantRefusal(t, take("c", ticket.Answer{Phase: ticket.Here, Word: parisWord}), "paris is reachable and owns")
		wantRefusal(t, take("c", ticket.Answer{Phase: ticket.Away}), "paris may still be running")
		wantRefusal(t, take("nobody", released), "was rejected")
		if err := take("c", released); err != nil || !l.record().Holds() {
			t.Errorf("got %v and %+v", err, l.record())
		}
	})
}

func TestTheHeirCompletesAMoveWhoseCommandDoesNotArrive(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		l.changeService(func(s *state.Service) {
			s.Lock.Ticket.Apply(ticket.Command{Op: ticket.Hear, Word: releasedToC}, ticket.Run{})
		})
		if l.holdsWithin(heirWaits-time.Millisecond) || !l.holdsWithin(heirWaits) {
			t.Errorf("after %v, the ticket is %+v", time.Since(l.began), l.record())
		}
	})
}

func TestTheOwnerIsAcknowledgedThroughTheLog(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		q := []ticket.Question{{Service: "db", Want: ticket.Ack, Holds: true, Word: ticket.Word{Turn: 5}}}
		if a, err := NewIn(failingLog{Env: l, err: errors.New("no quorum")}, l.keeper.cfg).Answer(t.Context(), "paris", q); err != nil || a[0].Yes {
			t.Errorf("without a log: %+v, %v", a, err)
		}
		if got := l.record().Turn; got != 5 {
			t.Errorf("lyon follows turn %d", got)
		}
		if a, err := l.keeper.Answer(t.Context(), "paris", q); err != nil || !a[0].Yes {
			t.Errorf("with a log: %+v, %v", a, err)
		}
		if _, err := NewIn(stoppedMember{l}, l.keeper.cfg).Answer(t.Context(), "paris", q); !errors.Is(err, site.ErrUnreached) {
			t.Errorf("a stopped member returns %v", err)
		}
	})
}

type stoppedMember struct{ Env }

func (stoppedMember) Read(func(*decide.Core)) {}

func TestRetiringATicketFailsIfTheLogDoesNotAcceptIt(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		l.inherit()
		ctx, db := t.Context(), orderFor("db")
		if _, err := l.keeper.Claim(ctx, db, Basis{SiteOff: true}); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, NewIn(failingLog{Env: l, err: errors.New("no quorum")}, l.keeper.cfg).Retire(ctx, db), "no quorum")
		conflict := failingLog{Env: l, outcome: state.Outcome{Result: lock.Conflict}}
		wantRefusal(t, NewIn(conflict, l.keeper.cfg).Retire(ctx, db), "the ticket changed")
	})
}

func TestAnAutomaticTakeoverSaysWhyItFails(t *testing.T) {
	for why, change := range map[string]func(*Config, *view){
		"does not enable automatic": func(_ *Config, v *view) {
			spec := *v.spec
			spec.SiteFailover, v.spec = "manual", &spec
		},
		"fails over as a unit":       func(_ *Config, v *view) { v.agent.Arbiter.Due = false },
		"the arbiter is unreachable": func(c *Config, _ *view) { c.Arbiter = nil },
		"the ticket changed":         func(c *Config, _ *view) { c.Arbiter = fixedArbiter{{}} },
		"was rejected":               func(*Config, *view) {},
		"c is drained": func(c *Config, _ *view) {
			c.Candidates = func(context.Context, []string) ([]Candidate, string) { return nil, "c is drained" }
		},
	} {
		runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
			time.Sleep(2 * siteTimeout)
			v, err := l.keeper.look("db")
			if err != nil {
				t.Fatal(err)
			}
			cfg := l.keeper.cfg
			cfg.Candidates = func(context.Context, []string) ([]Candidate, string) { return []Candidate{{Node: "nobody"}}, "" }
			change(&cfg, v)
			if err := NewIn(withoutCore{l}, cfg).seize(t.Context(), v); err == nil || !strings.Contains(err.Error(), why) || l.record().Holds() {
				t.Errorf("got %v, want %q", err, why)
			}
		})
	}
}
