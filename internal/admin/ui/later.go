package ui

import (
	"io"

	"github.com/hanode/hanode/internal/api"
)

// later tells what an operator wants of a service at a time, or for a time.
func later(w io.Writer, v *api.Service, o Options) {
	for _, a := range v.Avoids {
		text := a.Node
		if !a.Until.IsZero() {
			text += " until " + o.clock(a.Until.Time, toSecond)
		}
		wrap(w, o, label("avoids"), text+", set by "+orDash(a.By))
		undo(w, o, "To undo: hanode service avoid "+v.Name+" --clear")
	}
	if a := v.SwitchoverAt; a != nil {
		text := "switchover to " + a.To + " at " + o.clock(a.At.Time, toSecond) + ", scheduled by " + orDash(a.By)
		if a.Reason != "" {
			text += " (" + a.Reason + ")"
		}
		if a.Missed != "" {
			text = "missed " + text + ": " + a.Missed
		}
		wrap(w, o, label("planned"), text)
		undo(w, o, "To cancel: hanode switchover "+v.Name+" --cancel")
	}
}
