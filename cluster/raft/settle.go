package raft

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"
)

// settleLimit bounds the wait for a new leader after a proposal has ended with an unknown outcome.
const settleLimit = 3 * time.Second

// ProposeSettled is like Propose, but resolves an unknown outcome if a leader is elected in time. It commits nop, a command without effect, and looks at what
// the local state machine applied before it. A command that a former leader appended and that is not there can no longer be committed, and is proposed again.
// The caller must make data distinct from other commands, for example with a timestamp.
func (p *Proposer) ProposeSettled(ctx context.Context, data, nop []byte) (result []byte, index uint64, err error) {
	w, stop := p.group.machine.watches.add(data)
	defer stop()
	for {
		result, index, err = p.Propose(ctx, data)
		var unknown ErrUnknownOutcome
		if !errors.As(err, &unknown) {
			return result, index, err
		}
		caughtUp := p.catchUp(ctx, nop)
		switch seen := p.group.machine.watches.read(w); {
		case seen.index != 0:
			if b, e := p.encode(seen.result); e == nil {
				return b, seen.index, nil
			}
			return nil, 0, err
		case !caughtUp || seen.skipped || unknown.Index == 0: // without an index, the command may still be on its way to a leader
			return nil, 0, err
		}
	}
}

// catchUp commits nop and reports whether the local state machine has applied it.
func (p *Proposer) catchUp(ctx context.Context, nop []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	for index := uint64(0); ctx.Err() == nil; {
		if index == 0 {
			var err error
			if _, index, err = p.Propose(ctx, nop); err != nil && !errors.As(err, new(ErrUnknownOutcome)) {
				return false
			}
		}
		if index != 0 && p.group.machine.applied.Load() >= index {
			return true
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return false
}

// watch records whether the local state machine has applied one command.
type watch struct {
	data    []byte
	index   uint64 // 0 until the command is applied
	result  any
	skipped bool // a snapshot replaced entries, which may have included the command
}

// watches is the set of commands whose proposers are waiting.
type watches struct {
	mu  sync.Mutex
	all map[*watch]bool
}

func (s *watches) add(data []byte) (w *watch, remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[*watch]bool{}
	}
	w = &watch{data: data}
	s.all[w] = true
	return w, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.all, w)
	}
}

func (s *watches) read(w *watch) watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *w
}

func (s *watches) applied(index uint64, data []byte, result any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := range s.all {
		if w.index == 0 && bytes.Equal(w.data, data) {
			w.index, w.result = index, result
		}
	}
}

func (s *watches) restored() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := range s.all {
		w.skipped = true
	}
}
