// Package members carries out the operator's orders on members: who may join or operate, addresses,
// drains, removals, the lead, and certificates.
package members

import (
	"github.com/hanode/hanode/internal/daemon/operate/report"
	"github.com/hanode/hanode/internal/daemon/operate/services"
)

// Orders carries these orders out.
type Orders struct {
	*report.Reporter
	services *services.Orders
}

// New starts nothing.
func New(r *report.Reporter, s *services.Orders) *Orders {
	return &Orders{Reporter: r, services: s}
}
