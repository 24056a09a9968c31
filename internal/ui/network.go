package ui

import (
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// virtualMACs lists the MACs that move with a service's VIPs.
func virtualMACs(w io.Writer, v *api.Service, o Options) {
	var all []string
	for _, id := range v.Identity {
		if id.MAC != "" {
			all = append(all, clean(id.MAC+" for "+id.Address))
		}
	}
	if len(all) > 0 {
		wrap(w, o, label("mac"), strings.Join(all, ", "))
	}
}
