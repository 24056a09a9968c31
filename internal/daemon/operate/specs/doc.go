// Package specs says whether a spec can be run on every node and at both sites, and puts it in force.
// It also copies the blocks of shared services from the other site.
package specs

import (
	"github.com/hanode/hanode/internal/daemon/operate/report"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/operate/volumes"
)

// Orders carries these orders out.
type Orders struct {
	*report.Reporter
	services *services.Orders
	volumes  *volumes.Orders
}

// New starts nothing.
func New(r *report.Reporter, s *services.Orders, v *volumes.Orders) *Orders {
	return &Orders{Reporter: r, services: s, volumes: v}
}
