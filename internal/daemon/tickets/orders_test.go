package tickets

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
)

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func orderFor(service string) Order {
	return Order{Service: service, Who: "root", Decision: &state.Decision{Service: service}}
}

// inherit completes a switchover from paris, which has not confirmed that it stopped.
func (l *lyon) inherit() {
	word := ticket.Word{Turn: parisWord.Turn + 1, Arbiter: "x", Heir: "c"}
	if _, err := l.keeper.Take(l.t.Context(), orderFor("db"), "c", Basis{Released: &word}); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lyon) changeService(change func(*state.Service)) {
	l.Read(func(c *decide.Core) { change(c.State().ServiceByName("db")) })
}

// Once lyon has served, paris may have taken the service back. Its old code says nothing about that.
func TestAConcessionCodeIsRefusedAfterTheSiteHasServed(t *testing.T) {
	for name, holder := range map[string]lock.Holder{"the lock is held": {Node: 1, Inc: 1}, "the lock is vacant again": {}} {
		t.Run(name, func(t *testing.T) {
			runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
				l.inherit()
				l.changeService(func(s *state.Service) { s.Lock.Epoch, s.Lock.Holder = s.Lock.Epoch+1, holder })
				l.loseConfirmation()
				_, err := l.keeper.Claim(t.Context(), orderFor("db"), l.concededRelease())
				if wantRefusal(t, err, "outdated or has been used"); l.record().Allows(1) {
					t.Error("lyon may serve again: two sites can be active")
				}
			})
		})
	}
}

func TestOperationsAreRefusedInTheWrongPhase(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		k, ctx, db := l.keeper, t.Context(), orderFor("db")
		for service, why := range map[string]string{"db": "db is at paris", "web": "web is not replicated between sites"} {
			o := orderFor(service)
			wantRefusal(t, errorOf(k.Give(ctx, o)), why)
			wantRefusal(t, k.TakeBack(ctx, new(Move), o), why)
			wantRefusal(t, k.Retire(ctx, o), why)
			wantRefusal(t, errorOf(k.Release(ctx, new(Move), Part{Order: o, Node: "a"})), why)
			wantRefusal(t, errorOf(k.Claim(ctx, o, Basis{SiteOff: true})), why)
		}
		wantRefusal(t, errorOf(k.Take(ctx, orderFor("web"), "c", Basis{})), "not replicated")
		wantRefusal(t, errorOf(k.Take(ctx, db, "c", Basis{})), "paris may still be running db")
		wantRefusal(t, errorOf(k.Take(ctx, db, "c", Basis{Conceded: ticket.Concession{Term: 7, Released: true}})), "outdated")
		wantRefusal(t, errorOf(k.Answer(ctx, "paris", make([]ticket.Question, cluster.MaxServices+1))), "more tickets")
		l.changeService(func(s *state.Service) { s.Lock.Holder.Node = 1 })
		wantRefusal(t, errorOf(k.Take(ctx, db, "c", Basis{SiteOff: true})), "has not confirmed that it stopped")
		l.changeService(func(s *state.Service) { s.Lock.Holder.Node = 0 })

		l.inherit()
		wantRefusal(t, errorOf(k.Take(ctx, db, "c", Basis{SiteOff: true})), "db is at this site")
		wantRefusal(t, errorOf(k.Release(ctx, new(Move), Part{Order: db, Node: "a"})), "no site switchover is in progress")
		wantRefusal(t, errorOf(k.Claim(ctx, db, Basis{})), "paris may still be running db")
		wantRefusal(t, k.Retire(ctx, db), "cannot confirm that it owns the ticket")
		if waits := k.Standing("db").Waits; !strings.Contains(waits, "while this site was down") {
			t.Errorf("the status says %q", waits)
		}
		if _, err := k.Claim(ctx, db, Basis{SiteOff: true}); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, errorOf(k.Claim(ctx, db, Basis{SiteOff: true})), "already allowed")
	})
}

// failingLog commits nothing.
type failingLog struct {
	Env
	outcome state.Outcome
	err     error
}

func (f failingLog) Commit(context.Context, *state.Command) (state.Outcome, error) {
	return f.outcome, f.err
}

func TestAnOperationFailsIfTheLogDoesNotAcceptIt(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		l.inherit()
		for why, log := range map[string]failingLog{
			"may still take effect": {Env: l, err: errors.New("no quorum")},
			"the ticket changed":    {Env: l, outcome: state.Outcome{Result: lock.Conflict}},
			"was rejected":          {Env: l, outcome: state.Outcome{Result: lock.IsSticky}},
		} {
			k := NewIn(log, l.keeper.cfg)
			wantRefusal(t, errorOf(k.Give(t.Context(), orderFor("db"))), why)
			wantRefusal(t, errorOf(k.Claim(t.Context(), orderFor("db"), Basis{SiteOff: true})), why)
		}
	})
}

func TestNoAutomaticTakeoverOfAServiceThatMustNotMove(t *testing.T) {
	for why, change := range map[string]func(*state.Service){
		"is stopped":       func(s *state.Service) { s.Stopped = true },
		"is held":          func(s *state.Service) { s.Lock.Held = true },
		"is paused":        func(s *state.Service) { s.PausedUntil = time.Now().Add(time.Hour).UnixMilli() },
		"only one per day": func(s *state.Service) { s.SiteMove.SeizedAt = time.Now().Add(-time.Hour).UnixMilli() },
	} {
		runLyon(t, lagOf(0), func(t *testing.T, l *lyon) {
			l.changeService(change)
			took := l.holdsWithin(time.Minute)
			if s := l.keeper.Standing("db"); took || !strings.Contains(s.NoTakeover, why) || s.ArbiterHeard < 0 || s.HolderSilent < siteTimeout {
				t.Errorf("%s: takeover %v, status %+v", why, took, s)
			}
		})
	}
}

// slowLog answers one command every 50 ms, and rejects it.
type slowLog struct {
	Env
	queued atomic.Int64
}

func (s *slowLog) Commit(ctx context.Context, _ *state.Command) (state.Outcome, error) {
	select {
	case <-time.After(time.Duration(s.queued.Add(1)) * 50 * time.Millisecond):
		return state.Outcome{Result: lock.Conflict}, nil
	case <-ctx.Done():
		return state.Outcome{}, ctx.Err()
	}
}

func TestATicketChangeWaitsForThoseAheadOfIt(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		l.inherit()
		k := NewIn(&slowLog{Env: l}, l.keeper.cfg)
		var all sync.WaitGroup
		var unanswered atomic.Int64
		for range 500 {
			all.Go(func() {
				if _, err := k.Claim(t.Context(), orderFor("db"), Basis{SiteOff: true}); !errors.Is(err, errChanged) {
					unanswered.Add(1)
				}
			})
			time.Sleep(time.Microsecond)
		}
		if all.Wait(); unanswered.Load() > 0 {
			t.Errorf("%d changes timed out", unanswered.Load())
		}
	})
}
