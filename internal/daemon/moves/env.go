package moves

import (
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/replication/loss"
)

// Env is the node that a workflow runs on. The daemon and the simulator each provide one.
type Env interface {
	Log
	Services
}

// Log is the replicated log of this site.
type Log interface {
	Snapshot() *snapshot.Snapshot
	// Await calls done now and after each change of the log, until it returns true. It returns false if ctx ends first.
	Await(ctx context.Context, done func() bool) bool
	// Commit returns an error for the operator unless the log has accepted the command.
	Commit(context.Context, *state.Command) (state.Outcome, error)
	// Record adds an event to the log.
	Record(ctx context.Context, who string, e *state.Event) error
}

// Services are the services of this site.
type Services interface {
	// Move passes a planned move to this node's core, and waits for its result.
	Move(context.Context, *decide.Order) (decide.OrderDone, error)
	// Patience is the longest time that a service may need to stop and start.
	Patience(service string) time.Duration
	// UntilService calls done with the service's status until it returns true, for at most Patience.
	UntilService(ctx context.Context, service string, p api.Progress, done func(*api.Service) bool) error
	// Status includes the reports of the other nodes.
	Status(context.Context, api.StatusQuery) (*api.Status, error)
	// Inventory asks all nodes of a service about their replicas.
	Inventory(ctx context.Context, service string) loss.Inventory
}

// Operations are what a Change needs from the handlers. A rollback is validated like a command of an operator.
type Operations struct {
	NoQuorum       func() error
	StatusOf       func(ctx context.Context, node string) *api.Status // the local status of another node, or nil
	IsUnhealthyOn  func(service, node string) bool
	Desire         func(ctx context.Context, o api.Order, service, want string, until int64) (*api.Outcome, error)
	Switchover     func(context.Context, api.MoveRequest, api.Progress) (*api.Outcome, error)
	SiteSwitchover func(context.Context, api.SiteMoveRequest, api.Progress) (*api.Outcome, error) // nil: no rollback
	Undrain        func(context.Context, api.MemberRequest, api.Progress) (*api.Outcome, error)
	Apply          func(context.Context, api.ApplyRequest, api.Progress) (*api.Outcome, error)
}

// Sites is a node's view of its own site and the linked ones.
type Sites interface {
	// Own is the name of this site.
	Own() string
	// SharedNow lists the services that have two sites.
	SharedNow() []snapshot.Shared
	// LastSiteMove is the ID of the decision that last moved a service between sites.
	LastSiteMove(service string) string
	// Survey asks the nodes of all sites for their views, SurveyHere those of this site, and OwnView no other node.
	Survey(context.Context) survey.Views
	SurveyHere(context.Context) survey.Views
	OwnView(context.Context) *api.SiteStatus
	// Call sends a request to a node of another site, and decodes its answer into reply.
	Call(ctx context.Context, site, node, kind string, request, reply any) error
	// Replica returns this node's replica of a service, or nil, and whether the service is active on this node.
	Replica(service string) (_ Replica, active bool)
}

// Replica is the source of a service's remote replicas. See data.Copy.
type Replica interface {
	Leads() bool
	ResyncProgress() int64
	Near(ctx context.Context, node string, within time.Duration) error
	HandTo(node string) (done func() (cluster.Position, error))
	HandOverLeft() (bytes int64, running bool)
}

// Tickets changes which site owns a service. See tickets.Keeper.
type Tickets interface {
	Give(context.Context, ...tickets.Order) (*tickets.Move, error)
	TakeBack(context.Context, *tickets.Move, tickets.Order) error
	Release(context.Context, *tickets.Move, ...tickets.Part) ([]ticket.Word, error)
	TakeAll(context.Context, []tickets.Part) (uint64, error)
}

// Scheduler provides time and concurrency.
type Scheduler interface {
	commit.Clock
	WithTimeout(context.Context, time.Duration) (context.Context, context.CancelFunc)
	WithCancel(context.Context) (context.Context, context.CancelFunc)
	// Wait blocks until done is closed, or returns the error of ctx. done may be nil.
	Wait(ctx context.Context, done <-chan struct{}) error
	// Go runs f concurrently with the caller.
	Go(f func())
}

// Runtime is the Scheduler of the Go runtime.
type Runtime struct{ commit.RealClock }

func (Runtime) Go(f func()) { go f() }

func (Runtime) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}

func (Runtime) WithCancel(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}

func (Runtime) Wait(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
