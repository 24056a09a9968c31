package ui

import (
	"io"

	"github.com/hanode/hanode/internal/api"
)

// regions tells of the regions that would not be whole on the other side.
func regions(w io.Writer, v *api.Service, o Options) {
	for _, r := range v.Regions {
		if r.LateMs > 0 {
			wrap(w, o, label("region"), r.Name+"  no timed checkpoint for "+span(r.LateMs.D())+", so a failover would lose the changes since then")
		}
		if r.State == "all" {
			continue
		}
		text := map[string]string{"behind": "the standby does not have the latest checkpoints yet", "resync": "the standby is catching up", "away": "the standby is disconnected",
			"no-standby": "no other node has a replica"}[r.State]
		if text == "" {
			text = "the state of the standby's replica is unknown"
		}
		if r.AgeMs >= 0 {
			text += "; last checkpoint " + span(r.AgeMs.D()) + " ago"
		}
		wrap(w, o, label("region"), r.Name+"  "+text)
	}
}
