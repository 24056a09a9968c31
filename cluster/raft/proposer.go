package raft

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Proposer brings commands to the leader, wherever it is: here, one connection away, or through one other member when
// this one cannot reach it.
type Proposer struct {
	group  *Group
	relay  *Relay
	encode func(any) ([]byte, error) // of the state machine's results
}

// NewProposer uses encode for what FSM.Apply returned here, so that callers see the same bytes wherever the leader is.
func NewProposer(g *Group, r *Relay, encode func(any) ([]byte, error)) *Proposer {
	return &Proposer{group: g, relay: r, encode: encode}
}

// leadSettles bounds how long a command is given again that was refused on its way through another member. Such a member may know a new leader, or reach it, before this one
// does; and the leader may refuse from it what it takes from this one, or the way may lead back here.
const leadSettles = 2 * time.Second

// Propose commits data and returns the encoded result and the index. It looks for a leader until ctx ends. Errors:
// ErrUnknownOutcome when the command may have been committed; anything else: it certainly was not.
func (p *Proposer) Propose(ctx context.Context, data []byte) (result []byte, index uint64, err error) {
	if len(data) > MaxCommand {
		return nil, 0, fmt.Errorf("the command is too large (%d bytes; the limit is %d)", len(data), MaxCommand)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, enqueueLimit)
		defer cancel()
	}
	var refusedAt time.Time // for the first time: an election may have taken long before
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		result, index, err = p.once(ctx, data, 2)
		onTheWay := errors.As(err, new(refusedOnTheWay))
		if onTheWay && refusedAt.IsZero() {
			refusedAt = time.Now()
		}
		if err == nil || !onTheWay && !errors.As(err, new(ErrNotLeader)) || onTheWay && time.Since(refusedAt) > leadSettles {
			return result, index, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			if onTheWay {
				return nil, 0, err
			}
			return nil, 0, fmt.Errorf("no leader accepted the command: %w (last error: %w)", context.Cause(ctx), err)
		}
	}
}

// Ask returns how far serverID's state machine is. It also shows that the member lives and answers.
func (p *Proposer) Ask(ctx context.Context, serverID string) (Position, error) {
	if serverID == p.group.cfg.ServerID {
		return p.group.Position(), nil
	}
	return p.relay.ask(ctx, serverID)
}

// once tries here, then at the leader, then (with two hops) at the other members, one after the other.
func (p *Proposer) once(ctx context.Context, data []byte, hops uint8) ([]byte, uint64, error) {
	leader, mine, _ := p.group.Leader()
	if mine {
		r, index, err := p.group.Apply(ctx, data)
		if err != nil {
			return nil, 0, err
		}
		b, err := p.encode(r)
		if err != nil {
			return nil, 0, ErrUnknownOutcome{Why: fmt.Errorf("the command was committed at index %d, but its result cannot be encoded: %w", index, err)}
		}
		return b, index, nil
	}
	last := error(ErrNotLeader{leader})
	if hops == 0 {
		return nil, 0, last
	}
	tried := p.group.cfg.ServerID
	if leader != "" {
		result, index, err := p.pass(ctx, leader, relayRequest{kind: relayPropose, data: data})
		if !errors.As(err, new(ErrNotLeader)) {
			return result, index, err
		}
		last = err
	}
	if hops < 2 {
		return nil, 0, last
	}
	var refused error
	for _, s := range p.group.Servers() {
		if s.ID == tried || s.ID == leader || ctx.Err() != nil {
			continue
		}
		result, index, err := p.pass(ctx, s.ID, relayRequest{kind: relayPropose, hops: 1, data: data})
		if errors.As(err, new(ErrRefused)) {
			refused = refusedOnTheWay{err} // this member may not pass it on; another one may
			continue
		}
		if !errors.As(err, new(ErrNotLeader)) {
			return result, index, err
		}
		last = err
	}
	if refused != nil {
		return nil, 0, refused
	}
	return nil, 0, last
}

// pass sends one request and turns the answer into what Apply would have said.
func (p *Proposer) pass(ctx context.Context, serverID string, q relayRequest) ([]byte, uint64, error) {
	// A connection to a dead leader takes more than a lease to fail, and writes may be waiting for this command.
	leader, _, _ := p.group.Leader()
	a, err := p.relay.callWhile(ctx, serverID, q, func() bool {
		now, _, _ := p.group.Leader()
		return now == leader || now == "" || now == serverID
	})
	switch {
	case errors.Is(err, errNotSent):
		p.log().Debug("relay", "to", serverID, "err", err)
		return nil, 0, notReached{ErrNotLeader{}, err}
	case err != nil:
		return nil, 0, ErrUnknownOutcome{Why: fmt.Errorf("%s did not respond: %w", serverID, err)}
	}
	switch a.code {
	case codeDone:
		return a.data, a.index, nil
	case codeNotLeader:
		return nil, 0, ErrNotLeader{a.leader}
	case codeRefused:
		return nil, 0, ErrRefused{fmt.Errorf("%s: %s", serverID, a.data)}
	}
	return nil, 0, ErrUnknownOutcome{Why: errors.New(string(a.data)), Index: a.index}
}

// refusedOnTheWay is an ErrRefused that came through a member that does not lead, as far as is known here.
type refusedOnTheWay struct{ error }

func (e refusedOnTheWay) Unwrap() error { return e.error }

// notReached is an ErrNotLeader that says why nobody was asked.
type notReached struct {
	ErrNotLeader
	why error
}

func (e notReached) Error() string   { return e.why.Error() }
func (e notReached) Unwrap() []error { return []error{e.ErrNotLeader, e.why} }
