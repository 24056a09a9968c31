// Package volumes carries out the operator's orders on the copies of data: status, verify, resync,
// adopt and release, and what was set aside.
package volumes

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
