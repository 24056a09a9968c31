// Package sites carries out the operator's orders on other sites and the arbiter: linking, planned moves,
// declarations, and the status of both sites. Which site may serve is decided in cluster/ticket.
package sites

import (
	"sync"

	"github.com/hanode/hanode/internal/daemon/operate/report"
	"github.com/hanode/hanode/internal/daemon/operate/services"
)

// Orders carries these orders out.
type Orders struct {
	*report.Reporter
	services *services.Orders

	handing sync.Map // the names of the services that this node is moving to another site
	links   linkWatch
	setups  setupCache
	asked   sync.Map // *askedMove by its id: the moves that another site has requested
}

// New starts nothing.
func New(r *report.Reporter, s *services.Orders) *Orders {
	return &Orders{Reporter: r, services: s}
}
