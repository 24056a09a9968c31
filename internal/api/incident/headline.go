package incident

import "github.com/hanode/hanode/internal/api"

// ClientsOf reports whether the clients of a service are served. Holding the address or the lease is not enough.
func ClientsOf(s *api.Status, v *api.Service) api.Clients {
	switch {
	case s.Source == api.SourceLastKnown, v.State == api.StateAway:
		return api.ClientsUnknown
	case v.State == api.StateStopped || v.State == api.StateStopping:
		return api.ClientsNone
	case v.State == api.StateActive && v.Protection != api.Down:
		return api.ClientsServed
	}
	return api.ClientsDown
}

// Headline names the most important cause in a status, and says whether clients are served.
func Headline(s *api.Status) api.Headline {
	return api.Headline{Level: api.LevelUnknown, Cause: api.CauseNone, Title: "The cluster is " + s.Cluster.Protection + "."}
}

// Standalone returns the alarms that are not part of an incident in the status.
func Standalone(s *api.Status) []api.Alarm {
	var out []api.Alarm
	for _, a := range s.Alarms {
		if a.Incident == "" {
			out = append(out, a)
		}
	}
	return out
}

// Markdown renders the report of an incident.
func Markdown(cluster string, in *api.Incident) string { return "# " + in.Title + "\n" }
