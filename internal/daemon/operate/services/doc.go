// Package services carries out the operator's orders on services: start, stop, restart, switchover,
// failover, force, approvals, pauses, and moves at a later time.
package services

import (
	"github.com/hanode/hanode/internal/daemon/operate/report"
)

// Orders carries these orders out.
type Orders struct {
	*report.Reporter
}

// New starts nothing.
func New(r *report.Reporter) *Orders {
	return &Orders{Reporter: r}
}
