// Package sites handles the operations on other sites and the arbiter: linking, planned moves,
// failovers, and the status of both sites. Which site may serve is decided in cluster/ticket.
package sites

import (
	"sync"

	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/operate/specs"
)

// Handlers has one method for each operation.
type Handlers struct {
	Deps

	mover  *moves.SiteMover
	links  linkWatch
	setups setupCache
	blocks specs.BlockCache
	asked  sync.Map // *askedMove by its id: the moves that another site has requested
}

// New starts nothing.
func New(d Deps) *Handlers {
	b := &Handlers{Deps: d}
	b.mover = moves.NewSiteMover(d.Mover, moveEnv{d.Sites, d.Reporter, b}, d.Tickets)
	return b
}
