package ui

import (
	"io"

	"github.com/hanode/hanode/internal/api"
)

// regions tells of the regions that would not be whole on the other side.
func regions(w io.Writer, v *api.Service, o Options) {
	for _, r := range v.Regions {
		if r.LateMs > 0 {
			wrap(w, o, label("region"), r.Name+"  is timed, and its application has made no checkpoint for "+span(r.LateMs.D())+": what it wrote since would be lost")
		}
		if r.State == "all" {
			continue
		}
		text := map[string]string{"behind": "the standby does not hold its last checkpoints yet", "resync": "the standby is being brought up to date", "away": "the standby is away",
			"no-standby": "no other node holds it"}[r.State]
		if text == "" {
			text = "what the standby holds is not known"
		}
		if r.AgeMs >= 0 {
			text += "; last checkpoint " + span(r.AgeMs.D()) + " ago"
		}
		wrap(w, o, label("region"), r.Name+"  "+text)
	}
}
