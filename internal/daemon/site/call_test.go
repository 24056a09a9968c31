package site

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pipedGuest is a guest whose lines lead through pipes to one handler for each node.
func pipedGuest(t *testing.T, nodes map[string]Handler) (g *Guest, cut func()) {
	g = &Guest{told: new(Told), lines: map[string]*hostLine{}}
	lines, cut := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for name, handle := range nodes {
		h := NewHost(nil, slog.Default())
		h.Handle("ask", handle)
		here, there := net.Pipe()
		context.AfterFunc(lines, func() { here.Close() })
		l := &hostLine{over: lines.Done(), out: make(chan question), waiting: map[uint64]chan answer{}}
		g.lines[name] = l
		wg.Go(func() { h.answerCalls(t.Context(), &wg, there, Caller{}) })
		wg.Go(func() { l.speak(here, question{}) })
		wg.Go(func() {
			for a := (answer{}); receive(here, &a) == nil; a = (answer{}) {
				l.deliver(a)
			}
		})
	}
	return g, cut
}

// echoLate answers with the question, after as long as the question says.
func echoLate(ctx context.Context, _ Caller, body json.RawMessage) (any, error) {
	var d time.Duration
	err := json.Unmarshal(body, &d)
	pause(ctx, d)
	return d, cmp.Or(err, ctx.Err())
}

func TestCallsThatOvertakeEachOtherGetTheirOwnAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := pipedGuest(t, map[string]Handler{"a": echoLate})
		random := rand.New(rand.NewPCG(1, 2))
		var calls sync.WaitGroup
		for range 100 {
			want := time.Duration(random.Int64N(int64(time.Second)))
			calls.Go(func() {
				began, got := time.Now(), time.Duration(0)
				if err := g.call(t.Context(), "a", "ask", want, &got); err != nil || got != want || time.Since(began) != want {
					t.Errorf("asked %v, got %v after %v: %v", want, got, time.Since(began), err)
				}
			})
		}
		calls.Wait()
	})
}

func TestACallToAllNodesSucceedsIfOneDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := pipedGuest(t, map[string]Handler{"a": echoLate, "b": func(context.Context, Caller, json.RawMessage) (any, error) { return nil, &Refused{"no", "wait"} }})
		if err := g.call(t.Context(), "", "ask", time.Second, nil); err != nil {
			t.Error(err)
		}
		var refused *Refused
		if err := g.call(t.Context(), "b", "ask", 0, nil); !errors.As(err, &refused) || refused.Do != "wait" {
			t.Errorf("a refusal arrives as %v", err)
		}
		if err := g.call(t.Context(), "a", "newer", 0, nil); !errors.As(err, &refused) {
			t.Errorf("an unknown question gets %v", err)
		}
		if err := g.call(t.Context(), "z", "ask", 0, nil); !errors.Is(err, ErrUnreached) {
			t.Errorf("a node without a line gets %v", err)
		}
	})
}

func TestACutEndsTheCallAndNotTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finished := make(chan bool, 1)
		g, cut := pipedGuest(t, map[string]Handler{"a": func(ctx context.Context, _ Caller, _ json.RawMessage) (any, error) {
			finished <- pause(ctx, 2*time.Second)
			return nil, nil
		}})
		time.AfterFunc(time.Second, cut)
		if err := g.call(t.Context(), "a", "ask", nil, nil); !errors.Is(err, ErrUnreached) || !<-finished {
			t.Errorf("the call ended with %v, or its work was broken off", err)
		}
	})
}

func TestANodeThatIsBehindDoesNotTakeNewsBack(t *testing.T) {
	g := &Guest{told: new(Told), lines: map[string]*hostLine{}}
	g.hear("a", nil, &Told{Index: 9, Spec: 2})
	g.hear("b", nil, &Told{Index: 8, Spec: 1})
	if got := g.lastTold().Spec; got != 2 {
		t.Errorf("the guest believes in version %d", got)
	}
}

func TestACallFailsIfItsTypesDoNotMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := pipedGuest(t, map[string]Handler{"a": echoLate})
		wantText(t, g.call(t.Context(), "a", "ask", make(chan int), nil), "unsupported type")
		wantText(t, g.call(t.Context(), "a", "ask", 0, new(string)), "cannot unmarshal")
		wantText(t, g.call(t.Context(), "a", "ask", "soon", nil), "cannot unmarshal")
	})
}

func TestAHostLimitsPendingCallsAndDropsAGuestThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHost(nil, slog.Default())
		h.Handle("ask", echoLate)
		here, there := net.Pipe()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { h.answerCalls(t.Context(), &wg, there, Caller{}) })
		q := question{ID: 1, Kind: "ask", Body: valueOf(json.Marshal(time.Hour)), Within: time.Hour}
		for range maxCalls + 1 {
			must(t, send(here, q))
		}
		wantText(t, nextAnswer(t, here).Error, "already pending")
		must(t, send(here, q))
		pass(deadAfter)
		want(t, "the connection", receive(here, new(answer)), io.EOF)
	})
}
