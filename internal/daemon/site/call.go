package site

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/link"
)

// ErrUnreached says that a question got no answer. The other site may still have acted on it.
var ErrUnreached = errors.New("the other site is not responding")

// Caller is the node of another site that puts a question.
type Caller struct {
	Site, Node string
	RolledBack []string // services for which the caller must not be confirmed, because its site was rolled back
	peer       link.Peer
}

// Handler answers one kind of question. Its ctx ends when the caller's time is over; the loss of
// the connection does not end it. A *Refused reaches the caller as such, any other error as text.
type Handler func(ctx context.Context, from Caller, request json.RawMessage) (any, error)

const (
	maxCalls    = 512                // of one connection at a time; more are refused
	defaultCall = 30 * time.Second   // bounds a call whose ctx has no deadline
	maxAnswer   = maxMessage - 1<<10 // leaves room for the envelope
)

// Handle names who answers one kind of question.
func (h *Host) Handle(kind string, f Handler) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.handlers[kind] = f
}

// Answer is Handle for a function with types of its own.
func Answer[Q, A any](s *Sites, kind string, f func(context.Context, Caller, Q) (A, error)) {
	s.Handle(kind, func(ctx context.Context, from Caller, body json.RawMessage) (any, error) {
		var q Q
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, fmt.Errorf("cannot decode the %q request: %w", kind, err)
		}
		return f(ctx, from, q)
	})
}

// answerCalls answers a guest's questions, each in a goroutine, until the connection ends.
func (h *Host) answerCalls(ctx context.Context, wg *sync.WaitGroup, c net.Conn, from Caller) {
	reply := func(a answer) {
		if send(c, a) != nil {
			c.Close()
		}
	}
	busy := make(chan struct{}, maxCalls)
	for {
		var q question
		if receive(c, &q) != nil {
			return
		}
		h.noteHeard(from.peer.ID)
		if q.ID == 0 {
			continue
		}
		select {
		case busy <- struct{}{}:
			wg.Go(func() {
				reply(h.answerCall(ctx, from, &q))
				<-busy
			})
		default:
			reply(answer{ID: q.ID, Error: fmt.Sprintf("%d requests from %s are already pending", maxCalls, from.Node)})
		}
	}
}

func (h *Host) answerCall(ctx context.Context, from Caller, q *question) answer {
	h.mu.Lock()
	handle := h.handlers[q.Kind]
	h.mu.Unlock()
	if handle == nil {
		return answer{ID: q.ID, Error: fmt.Sprintf("the other site does not support the %q request", q.Kind), Do: "run the same version at both sites"}
	}
	ctx, cancel := context.WithTimeout(ctx, q.Within)
	defer cancel()
	a := answer{ID: q.ID}
	from.RolledBack = h.protected(from.Site, q.Log)
	out, err := handle(ctx, from, q.Body)
	if err == nil {
		a.Body, err = json.Marshal(out)
	}
	if len(a.Body) > maxAnswer { // sending it would close the connection, which other calls share
		a.Body, err = nil, fmt.Errorf("the response to %q has %d bytes; the limit between sites is %d", q.Kind, len(a.Body), maxAnswer)
	}
	if r := (*Refused)(nil); errors.As(err, &r) {
		a.Error, a.Do = r.Why, r.Do
	} else if err != nil {
		a.Error = err.Error()
	}
	return a
}

// Call puts a question to a node of another site, and reads the answer into reply unless that is
// nil. With node "" it asks all connected nodes at once, and the first success counts.
func (s *Sites) Call(ctx context.Context, site, node, kind string, request, reply any) error {
	v := s.visitAt(site)
	if v == nil {
		return ErrUnreached
	}
	return v.call(ctx, node, kind, request, reply)
}

func (g *Guest) call(ctx context.Context, node, kind string, request, reply any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	q := question{Kind: kind, Body: body, Within: defaultCall, Log: g.ownLog()}
	if end, ok := ctx.Deadline(); ok {
		q.Within = time.Until(end)
	}
	ctx, cancel := context.WithTimeout(ctx, q.Within)
	defer cancel()
	g.mu.Lock()
	lines := maps.Clone(g.lines)
	g.mu.Unlock()
	maps.DeleteFunc(lines, func(name string, _ *hostLine) bool { return node != "" && name != node })
	answers := make(chan *answer, len(lines))
	for _, l := range lines {
		go func() { answers <- l.ask(ctx, q) }()
	}
	err = ErrUnreached
	for range lines {
		switch a := <-answers; {
		case a == nil:
		case a.Do != "":
			err = &Refused{a.Error, a.Do}
		case a.Error != "":
			err = errors.New(a.Error)
		case reply == nil:
			return nil
		default:
			return json.Unmarshal(a.Body, reply)
		}
	}
	return err
}

// hostLine is a guest's connection to one node of its host.
type hostLine struct {
	over <-chan struct{}
	out  chan question

	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan answer
}

// speak writes the greeting, then questions and signs of life, until the connection ends.
func (l *hostLine) speak(c net.Conn, q question) {
	alive := time.NewTicker(aliveEvery)
	defer alive.Stop()
	for send(c, q) == nil {
		select {
		case q = <-l.out:
		case <-alive.C:
			q = question{}
		case <-l.over:
			return
		}
	}
}

// ask returns the answer to a question; nil: none came.
func (l *hostLine) ask(ctx context.Context, q question) *answer {
	answered := make(chan answer, 1)
	l.mu.Lock()
	l.last++
	q.ID = l.last
	l.waiting[q.ID] = answered
	l.mu.Unlock()
	defer l.deliver(answer{ID: q.ID}) // forgets the question
	for out := l.out; ; out = nil {
		select {
		case out <- q:
		case a := <-answered:
			return &a
		case <-l.over:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

func (l *hostLine) deliver(a answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if answered := l.waiting[a.ID]; answered != nil {
		answered <- a
		delete(l.waiting, a.ID)
	}
}
