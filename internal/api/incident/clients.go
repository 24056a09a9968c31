package incident

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/internal/api"
)

// ClientsOf reports whether the clients of a service are served. Holding the address or the lease is not enough:
// the service must be ready on a node that the answering node can reach.
func ClientsOf(s *api.Status, v *api.Service) api.Clients {
	switch {
	case s.Source == api.SourceLastKnown:
		return api.ClientsUnknown
	case v.State == api.StateAway:
		return clientsAtOtherSite(v)
	case v.State == api.StateStopped || v.State == api.StateStopping && !mayServeAlone(s, v):
		return api.ClientsNone
	case s.Cluster.NotAdmitted != "" || awaitsState(*v) || partitioned(s, s.Node, v.Active): // what this node knows may be out of date
		return api.ClientsUnknown
	case v.State == api.StateActive && v.Protection != api.Down && !CommitsBlocked(v):
		return api.ClientsServed
	case !s.Cluster.Quorum && v.Active == "" && len(unreachableNodes(s, v)) > 0, mayServeAlone(s, v), mayServeRemotely(v):
		return api.ClientsUnknown
	}
	return api.ClientsDown
}

// CommitsBlocked reports whether a healthy database answers reads, but completes no commit because it has no standby.
// Its clients count as not served.
func CommitsBlocked(v *api.Service) bool {
	return v.State == api.StateActive && v.Protection != api.Down && v.Replication != nil && v.Replication.Blocked
}

// awaitsState reports whether a daemon that has just started knows only that a service exists.
func awaitsState(v api.Service) bool {
	return v.Protection == api.ProtectionUnknown && v.State == api.StateStarting
}

// mayServeAlone reports whether the service is pinned to an unreachable node, which needs no quorum to serve it.
func mayServeAlone(s *api.Status, v *api.Service) bool {
	return v.Active == "" && v.PinnedTo != "" && isUnreachable(s.Member(v.PinnedTo))
}

func mayServeRemotely(v *api.Service) bool { return v.Remote != nil && v.Remote.MayServe }

func clientsAtOtherSite(v *api.Service) api.Clients {
	switch {
	case v.Protection == api.Down && !slices.Contains(v.ProtectionReasons, api.ReasonSiteSilent):
		return api.ClientsDown
	case v.OwnerState == "":
		return api.ClientsUnknown
	case v.OwnerState == api.StateActive:
		return api.ClientsServed
	case v.OwnerState == api.StateStopped || v.OwnerState == api.StateStopping:
		return api.ClientsNone
	}
	return api.ClientsDown
}

func partitioned(s *api.Status, a, b string) bool {
	return slices.Contains(s.Cluster.Partitions, [2]string{a, b}) || slices.Contains(s.Cluster.Partitions, [2]string{b, a})
}

func isUnreachable(m *api.Member) bool {
	return m != nil && (m.State == api.MemberSilent || m.State == api.MemberDown)
}

// unreachableNodes are those among the nodes of a service.
func unreachableNodes(s *api.Status, v *api.Service) (out []string) {
	for _, name := range v.Nodes {
		if isUnreachable(s.Member(name)) {
			out = append(out, name)
		}
	}
	return out
}

func unreachableVoters(s *api.Status) (out []string) {
	for i := range s.Members {
		if m := &s.Members[i]; m.Vote && isUnreachable(m) {
			out = append(out, m.Name)
		}
	}
	return out
}

// lastActive is the node that has the service, or had it last. It is empty if that is unknown.
func lastActive(s *api.Status, v *api.Service) string {
	switch {
	case v.Active != "":
		return v.Active
	case v.LastMove != nil:
		return v.LastMove.To
	}
	if lost := unreachableNodes(s, v); len(lost) > 0 && len(lost) == len(v.Nodes) {
		return lost[0]
	}
	return ""
}

// failedOn is the node on which a service is known to have failed, or "". Having run the service last is no evidence.
func failedOn(s *api.Status, v *api.Service) string {
	switch {
	case v.State == api.StateMoving:
		return ""
	case v.State == api.StateHeld || v.EffectiveOutlook() == api.OutlookFailsEverywhere:
		return lastActive(s, v)
	}
	return v.Active
}

// InTransit reports whether a service is expected to serve soon.
func InTransit(v *api.Service) bool {
	state := v.State
	if state == api.StateAway {
		state = v.OwnerState
	}
	return (state == api.StateStarting || state == api.StateMoving) && !Overdue(v)
}

// AwaitsItsTurn reports whether a member of a group is only waiting for an earlier member that is starting.
func AwaitsItsTurn(s *api.Status, v *api.Service) bool {
	first := awaited(s, v)
	return first != nil && InTransit(first)
}

// awaited returns the earlier member of its group for which a service is waiting, or nil.
func awaited(s *api.Status, v *api.Service) *api.Service {
	if v.State != api.StateStarting || v.Active != "" {
		return nil
	}
	for _, name := range v.GroupMembers[:max(0, slices.Index(v.GroupMembers, v.Name))] {
		if earlier := s.Service(name); earlier != nil && earlier.State != api.StateActive && earlier.State != api.StateStopped {
			return earlier
		}
	}
	return nil
}

// tally sorts the services of a status by what their clients get.
type tally struct {
	served, unknown, stopped []string
	full                     []string // those of served whose writes fail for lack of space
	unchecked                []string // those of served of which no check can run
	outdated                 []string // those of served whose readers get no current data
	blocked                  []string // only reads are served
	down                     []string // failed, held or overdue
	remote                   []string // those of down that the other site may have taken over
	recovering               []string // those of down that are ready again
	starting                 []string // not ready yet, or moving
	isolated                 bool     // there is no quorum, and unreachable nodes may be running the unknown services
}

func tallyOf(s *api.Status) (t tally) {
	for i := range s.Services {
		v := &s.Services[i]
		switch c := ClientsOf(s, v); {
		case c == api.ClientsServed:
			t.served = append(t.served, v.Name)
			if slices.Contains(v.ProtectionReasons, api.ReasonDiskFull) {
				t.full = append(t.full, v.Name)
			} else if slices.Contains(v.ProtectionReasons, api.ReasonCheckNotRun) {
				t.unchecked = append(t.unchecked, v.Name)
			} else if slices.Contains(v.ProtectionReasons, api.ReasonReadersOutdated) {
				t.outdated = append(t.outdated, v.Name)
			}
		case c == api.ClientsNone:
			t.stopped = append(t.stopped, v.Name)
		case s.Cluster.Quorum && mayServeRemotely(v):
			t.down, t.remote = append(t.down, v.Name), append(t.remote, v.Name)
		case c == api.ClientsUnknown:
			t.unknown = append(t.unknown, v.Name)
			t.isolated = t.isolated || !s.Cluster.Quorum && v.State != api.StateAway && len(unreachableNodes(s, v)) > 0
		case CommitsBlocked(v):
			t.blocked = append(t.blocked, v.Name)
		case v.Recovering:
			t.down, t.recovering = append(t.down, v.Name), append(t.recovering, v.Name)
		case InTransit(v):
			t.starting = append(t.starting, v.Name)
		default:
			t.down = append(t.down, v.Name)
		}
	}
	return t
}

func (t *tally) clients() api.Clients {
	notServed := len(t.down) + len(t.starting)
	switch {
	case len(t.blocked) > 0, len(t.served) > 0 && notServed+len(t.unknown) > 0:
		return api.ClientsPartial
	case len(t.served) > 0:
		return api.ClientsServed
	case len(t.unknown)+len(t.remote) > 0:
		return api.ClientsUnknown
	case notServed > 0:
		return api.ClientsDown
	}
	return api.ClientsNone
}

// impact says whether clients are served, the worst first.
func (t *tally) impact() string {
	running := len(t.served) + len(t.blocked) + len(t.down) + len(t.starting) + len(t.unknown)
	if running == 0 {
		return "No service is running."
	}
	var out []string
	all := fmt.Sprint("All ", running)
	if running == 2 {
		all = "Both"
	}
	say := func(names []string, predicate string) {
		switch {
		case len(names) == 0:
		case len(names) == 1:
			out = append(out, names[0]+" is "+predicate)
		case len(names) < running:
			out = append(out, services(names)+" are "+predicate)
		case len(t.stopped) > 0:
			out = append(out, all+" enabled services are "+predicate)
		default:
			out = append(out, all+" services are "+predicate)
		}
	}
	say(slices.DeleteFunc(slices.Clone(t.down), func(name string) bool { return slices.Contains(t.remote, name) || slices.Contains(t.recovering, name) }), "down.")
	say(t.recovering, "running again, but not yet stable.")
	say(t.remote, "down at this site, but may be running at the other site.")
	if t.isolated {
		say(t.unknown, "down here. Whether clients are served elsewhere is unknown.")
	} else if len(t.unknown) > 0 {
		out = append(out, "It is unknown whether "+services(t.unknown)+agree(t.unknown, " is", " are")+" serving clients.")
	}
	say(t.starting, "not serving clients yet.")
	say(t.blocked, "answering reads, but commits are blocked.")
	say(t.full, "running, but writes are failing.")
	say(t.unchecked, "running, but no check confirms that clients are served.")
	say(t.outdated, "running, but queries fail or return outdated data.")
	impaired := slices.Concat(t.full, t.unchecked, t.outdated)
	say(slices.DeleteFunc(slices.Clone(t.served), func(name string) bool { return slices.Contains(impaired, name) }), "serving clients.")
	return sentences(out...)
}
