package service

import (
	"context"
	"errors"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise"
)

// Supervisor is what a service needs of failover/supervise.
type Supervisor interface {
	Run(context.Context) error
	Start(ctx context.Context, role string, epoch cluster.Epoch) error
	Demote(ctx context.Context, epoch cluster.Epoch) error
	Stop(context.Context) error
	StopHung(context.Context) error
	Kill(context.Context) error
	Freeze(context.Context) error
	Thaw() error
	ResetRestarts(context.Context)
	Processes() []supervise.ProcessState
}

// crew is the processes of a service over the changes of its spec: each set of them has its own supervisor, one after the other.
type crew struct {
	mu    sync.Mutex
	now   Supervisor
	next  chan successor
	ended chan struct{} // Run has returned

	around func(ctx context.Context, role string, start func() error) error // replaces each start; may be nil
}

type successor struct {
	Supervisor
	begun chan error
}

func newCrew(p Supervisor) *crew {
	return &crew{now: p, next: make(chan successor), ended: make(chan struct{})}
}

// Run runs one after the other until ctx ends. It ends with an error where something of one cannot be ended.
func (c *crew) Run(ctx context.Context) error {
	defer close(c.ended)
	for {
		one, end := context.WithCancel(ctx)
		done := make(chan error, 1)
		go func() { done <- c.present().Run(one) }()
		select {
		case err := <-done:
			end()
			return err
		case next := <-c.next:
			end()
			if err := <-done; err != nil {
				next.begun <- err
				return err
			}
			c.mu.Lock()
			c.now = next.Supervisor
			c.mu.Unlock()
			next.begun <- nil
		}
	}
}

// exchange returns when the next ones can be started.
func (c *crew) exchange(ctx context.Context, p Supervisor) error {
	next := successor{p, make(chan error, 1)}
	select {
	case c.next <- next:
		return <-next.begun
	case <-c.ended:
		return errors.New("the service is shutting down on this node")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *crew) present() Supervisor {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *crew) Start(ctx context.Context, role string, e cluster.Epoch) error {
	start := func() error { return c.present().Start(ctx, role, e) }
	if c.around != nil {
		return c.around(ctx, role, start)
	}
	return start()
}
func (c *crew) Demote(ctx context.Context, e cluster.Epoch) error { return c.present().Demote(ctx, e) }
func (c *crew) Stop(ctx context.Context) error                    { return c.present().Stop(ctx) }
func (c *crew) StopHung(ctx context.Context) error                { return c.present().StopHung(ctx) }
func (c *crew) Kill(ctx context.Context) error                    { return c.present().Kill(ctx) }
func (c *crew) Freeze(ctx context.Context) error                  { return c.present().Freeze(ctx) }
func (c *crew) Thaw() error                                       { return c.present().Thaw() }
func (c *crew) Processes() []supervise.ProcessState               { return c.present().Processes() }
func (c *crew) ResetRestarts(ctx context.Context)                 { c.present().ResetRestarts(ctx) }
