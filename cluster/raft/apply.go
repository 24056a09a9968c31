package raft

import (
	"context"
	"errors"
	"fmt"
	"time"

	hraft "github.com/hashicorp/raft"
)

// ErrNotLeader says that this member does not lead and that the command was certainly not taken.
type ErrNotLeader struct {
	Leader string // ServerID of who leads, as far as known; "" if unknown
}

func (e ErrNotLeader) Error() string {
	if e.Leader == "" {
		return "this member is not the leader, and no leader is known"
	}
	return "this member is not the leader (the leader is " + e.Leader + ")"
}

// ErrUnknownOutcome says that a command may or may not be committed, now or later. Only a Barrier on a leader, followed
// by a look at the state machine, tells.
type ErrUnknownOutcome struct {
	Why   error
	Index uint64 // where a leader appended the command before it lost the leadership; 0 if that is not known
}

func (e ErrUnknownOutcome) Error() string {
	return fmt.Sprintf("the command may or may not have been committed (%v); check the current state before retrying", e.Why)
}

func (e ErrUnknownOutcome) Unwrap() error { return e.Why }

// ErrRefused says that a command was certainly not taken, and would not be if it were sent again.
type ErrRefused struct{ Why error }

func (e ErrRefused) Error() string { return "the command was rejected: " + e.Why.Error() }
func (e ErrRefused) Unwrap() error { return e.Why }

// enqueueLimit bounds the wait for a Raft main loop that is busy, when ctx has no deadline.
const enqueueLimit = 5 * time.Second

// Apply commits data and returns what the state machine answered and the index of the entry. It works on the leader
// only. Errors: ErrNotLeader (certainly not taken), ErrRefused (by Config.Check), ErrUnknownOutcome, or ctx's error when the command was not taken.
func (g *Group) Apply(ctx context.Context, data []byte) (result any, index uint64, err error) {
	if len(data) > MaxCommand {
		return nil, 0, fmt.Errorf("the command is too large (%d bytes; the limit is %d)", len(data), MaxCommand)
	}
	in := g.inst.Load()
	if in == nil {
		return nil, 0, ErrNotLeader{}
	}
	if g.cfg.Check != nil {
		if err := g.cfg.Check(data); err != nil {
			return nil, 0, ErrRefused{err}
		}
	}
	return g.apply(ctx, in, data)
}

func (g *Group) apply(ctx context.Context, in *instance, data []byte) (any, uint64, error) {
	wait, err := enqueueWait(ctx)
	if err != nil {
		return nil, 0, err
	}
	f := in.raft.Apply(data, wait)
	if err := g.await(ctx, in, f); errors.Is(err, hraft.ErrLeadershipLost) {
		return nil, 0, ErrUnknownOutcome{Why: hraft.ErrLeadershipLost, Index: f.Index()}
	} else if err != nil {
		return nil, 0, err
	}
	return f.Response(), f.Index(), nil
}

// Barrier returns nil once everything committed before it has been applied here. Leader only; errors as of Apply.
func (g *Group) Barrier(ctx context.Context) error {
	in := g.inst.Load()
	if in == nil {
		return ErrNotLeader{}
	}
	wait, err := enqueueWait(ctx)
	if err != nil {
		return err
	}
	return g.await(ctx, in, in.raft.Barrier(wait))
}

func enqueueWait(ctx context.Context) (time.Duration, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	wait := enqueueLimit
	if d, ok := ctx.Deadline(); ok {
		wait = max(min(wait, time.Until(d)), time.Millisecond)
	}
	return wait, nil
}

// await waits for f, for ctx or for the end of the instance, and says what is known about the outcome.
func (g *Group) await(ctx context.Context, in *instance, f hraft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return g.outcome(in, err)
	case <-ctx.Done():
		return ErrUnknownOutcome{Why: context.Cause(ctx)}
	case <-in.over.Done():
	}
	select { // the answer may be there as well
	case err := <-done:
		return g.outcome(in, err)
	case <-in.down:
		return ErrUnknownOutcome{Why: ErrStalled}
	case <-ctx.Done():
		return ErrUnknownOutcome{Why: context.Cause(ctx)}
	}
}

func (g *Group) outcome(in *instance, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, hraft.ErrNotLeader):
		_, id := in.raft.LeaderWithID()
		return ErrNotLeader{string(id)}
	case errors.Is(err, hraft.ErrLeadershipTransferInProgress):
		return ErrNotLeader{} // it will be somebody else in a moment
	case errors.Is(err, hraft.ErrEnqueueTimeout):
		return fmt.Errorf("timed out submitting the command to Raft on %s: %w", g.cfg.ServerID, context.DeadlineExceeded)
	}
	return ErrUnknownOutcome{Why: err}
}
