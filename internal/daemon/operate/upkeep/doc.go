// Package upkeep carries out the operator's orders that keep a cluster in shape: checks, alarms, keys,
// upgrades, backups, and making a cluster anew when its majority is lost.
package upkeep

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
