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

// missingAddresses explains that no member can reach this node, and reports whether that is so.
func missingAddresses(w io.Writer, s *api.Status, o Options) bool {
	missing := s.Cluster.MissingAddresses
	if len(missing) > 0 {
		wrap(w, o, "", clean(s.Node+" listens on "+strings.Join(missing, ", ")+", which is not configured on any of its interfaces. It cannot reach the other members and does not know their state."))
	}
	return len(missing) > 0
}

// notAdmitted says that the node refuses commands although it sees a quorum, and why.
func notAdmitted(s *api.Status) string {
	return clean(s.Node + " has not been admitted to the cluster and refuses commands. " + s.Cluster.NotAdmitted)
}
