// Package moves runs the long workflows that move a service: to another node (switchover), to its other site (site
// switchover and failback, of one service or of a group), and back in time (rewind). It also waits until the services of
// an operation serve clients, and otherwise rolls the operation back: see Change.
//
// The handlers in operate validate a request, make its plan, and forward it to the node that has to run it. Which node
// or site may serve is decided by the log. One safety rule belongs to this package: a site switchover releases the
// ticket only after the service has stopped and the chosen remote replica has its last write, unless the operator has
// accepted the loss.
//
// A workflow reaches clocks, goroutines and other nodes only through the interfaces in env.go, so the simulator runs
// this package unchanged.
package moves

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Mover runs the workflows within a site.
type Mover struct {
	self  string
	log   *slog.Logger
	clock Scheduler
	env   Env
	own   sync.Map      // the files of the changes that this run of the daemon has begun
	saved atomic.Uint64 // their number

	// The daemon sets these before the first request.
	Ops      Operations
	StateDir string // "": changes do not survive a restart
}

// New returns the Mover of the node named self. It starts nothing.
func New(self string, log *slog.Logger, clock Scheduler, env Env) *Mover {
	return &Mover{self: self, log: log, clock: clock, env: env}
}

func (m *Mover) since(t time.Time) time.Duration { return m.clock.Now().Sub(t) }

// SiteMover runs both sides of the moves between sites. A node must have only one.
type SiteMover struct {
	*Mover
	sites   Sites
	tickets Tickets
	leaving sync.Map // the names of the services and groups that this node is moving to another site
}

// NewSiteMover starts nothing.
func NewSiteMover(m *Mover, sites Sites, tickets Tickets) *SiteMover {
	return &SiteMover{Mover: m, sites: sites, tickets: tickets}
}
