package raft

import (
	"context"
	"errors"
	"testing"
)

// abandoned is a future that Raft never answers, as happens during its shutdown.
type abandoned chan error

func (f abandoned) Error() error { return <-f }

func TestAnAbandonedFutureHasAnUnknownOutcome(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		over, end := context.WithCancel(t.Context())
		in := &instance{over: over, down: make(chan struct{})}
		end()
		close(in.down)
		if err := new(Group).await(t.Context(), in, make(abandoned)); !errors.As(err, new(ErrUnknownOutcome)) {
			t.Errorf("got %v", err)
		}
	})
}
