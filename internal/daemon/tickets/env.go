package tickets

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/site"
)

// Env is everything outside a Keeper. The daemon and the simulator each provide one, so both run
// the same Keeper. No other file of this package may use a clock, a goroutine or a channel operation
// that blocks.
type Env interface {
	Node
	Scheduler
}

// Node is the member that a Keeper runs on, with its connections to other sites.
type Node interface {
	// Read calls f with the core, after all events of earlier Steps. A stopped member does not call f.
	Read(f func(*decide.Core))
	Step(decide.Event)
	Commit(context.Context, *state.Command) (state.Outcome, error)
	// Changed returns a channel that is closed at the next change of the log or of a connection.
	Changed() <-chan struct{}
	Now() cluster.Instant

	// Linked reports whether this node is linked to any other site.
	Linked() bool
	// Connected lists the nodes of another site to which this node has a connection.
	Connected(site string) []string
	// AskSite calls Keeper.Answer on a node of another site. If node is "", any node may answer.
	AskSite(ctx context.Context, site, node string, questions []ticket.Question) ([]ticket.Answer, error)
}

// Scheduler provides a Keeper with time and concurrency.
type Scheduler interface {
	Wall() time.Time
	WithTimeout(context.Context, time.Duration) (context.Context, context.CancelFunc)
	// Wait blocks until done is closed, or returns the error of ctx. done may be nil.
	Wait(ctx context.Context, done <-chan struct{}) error
	// Go runs f concurrently with the caller.
	Go(f func())
}

// read is the result of f, or the zero value if the member has stopped.
func read[T any](k *Keeper, f func(*decide.Core) T) (result T) {
	k.env.Read(func(c *decide.Core) { result = f(c) })
	return result
}

// sleep returns after d, or when ctx ends.
func (k *Keeper) sleep(ctx context.Context, d time.Duration) {
	ctx, cancel := k.env.WithTimeout(ctx, d)
	defer cancel()
	_ = k.env.Wait(ctx, nil) // always the error of ctx
}

// New returns the Keeper of a daemon, and registers it for the questions of other sites. It starts nothing.
func New(cfg Config) *Keeper {
	k := NewIn(struct {
		Node
		Scheduler
	}{daemon{cfg.Member, cfg.Sites}, goroutines{}}, cfg)
	site.Answer(cfg.Sites, callKind, func(ctx context.Context, from site.Caller, questions []ticket.Question) ([]ticket.Answer, error) {
		for i, q := range questions {
			if slices.Contains(from.RolledBack, q.Service) { // a site that was rolled back is not confirmed (T5)
				questions[i].Want = ticket.News
			}
		}
		return k.Answer(ctx, from.Site, questions)
	})
	return k
}

const callKind = "tickets"

// daemon is the Node of a running daemon.
type daemon struct {
	*member.Member
	sites *site.Sites
}

func (d daemon) Read(f func(*decide.Core))      { _ = d.On(f) } // fails only when the member has stopped
func (d daemon) Changed() <-chan struct{}       { return d.sites.Changed() }
func (d daemon) Linked() bool                   { return len(d.sites.Visits()) > 0 }
func (d daemon) Connected(site string) []string { return d.sites.Visit(site).Connected }

func (d daemon) AskSite(ctx context.Context, site, node string, questions []ticket.Question) (answers []ticket.Answer, err error) {
	err = d.sites.Call(ctx, site, node, callKind, questions, &answers)
	return answers, err
}

// goroutines is the Scheduler of the Go runtime.
type goroutines struct{}

func (goroutines) Wall() time.Time { return time.Now() }
func (goroutines) Go(f func())     { go f() }

func (goroutines) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}

func (goroutines) Wait(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// group is a sync.WaitGroup that starts and waits through a Scheduler.
type group struct {
	on Scheduler

	mu      sync.Mutex
	running int
	idle    chan struct{} // closed when running drops to 0; nil while nobody waits
}

func (g *group) run(f func()) {
	g.mu.Lock()
	g.running++
	g.mu.Unlock()
	g.on.Go(func() {
		f()
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.running--; g.running == 0 && g.idle != nil {
			close(g.idle)
			g.idle = nil
		}
	})
}

// wait returns when all functions have returned. Only one caller may wait.
func (g *group) wait() {
	g.mu.Lock()
	if g.running == 0 {
		g.mu.Unlock()
		return
	}
	idle := make(chan struct{})
	g.idle = idle
	g.mu.Unlock()
	_ = g.on.Wait(context.Background(), idle) // the context never ends
}
