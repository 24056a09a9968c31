// Package sites handles the operations on other sites and the arbiter: linking, planned moves,
// failovers, and the status of both sites. Which site may serve is decided in cluster/ticket.
package sites

import "sync"

// Handlers has one method for each operation.
type Handlers struct {
	Deps

	handing sync.Map // the names of the services that this node is moving to another site
	links   linkWatch
	setups  setupCache
	asked   sync.Map // *askedMove by its id: the moves that another site has requested
}
