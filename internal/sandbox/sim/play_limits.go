package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// specLimits lists what a service can use and the simulation leaves out. Each text takes the names of those services.
var specLimits = []struct {
	applies func(*cluster.ServiceSpec) bool
	text    string
}{
	{func(s *cluster.ServiceSpec) bool { return len(s.Remotes) > 0 },
		"The second site of %s. An outcome that depends on it or on the arbiter says so."},
	{func(s *cluster.ServiceSpec) bool {
		return slices.ContainsFunc(s.Volumes, func(v cluster.VolumeSpec) bool { return v.Mode == "async" })
	}, "The replication lag of %s. An asynchronous volume misses no writes here."},
	{func(s *cluster.ServiceSpec) bool { return s.Replication != nil },
		"The database of %s. Its standbys have no lag here, and its promotion takes no time."},
	{func(s *cluster.ServiceSpec) bool { return s.Replication.Strict() },
		"The mode strict of %s. While it has no standby in sync, it is shown as running, but its commits wait."},
	{func(s *cluster.ServiceSpec) bool {
		return s.Replication != nil && s.Replication.Engine != cluster.EnginePostgres
	},
		"The restart of a standby of %s. Until it has caught up with a primary again, only hanode force promotes it."},
	{func(s *cluster.ServiceSpec) bool { return s.Readers != nil },
		"Whether the database of %s is current on a node."},
	{func(s *cluster.ServiceSpec) bool { return len(s.Memories) > 0 },
		"The memory checkpoints of %s. Regions are simulated as synchronous volumes."},
	{func(s *cluster.ServiceSpec) bool { return len(s.Hooks) > 0 },
		"The hooks of %s. They take no time and never fail here."},
	{func(s *cluster.ServiceSpec) bool { return len(s.After) > 0 },
		"How long the services before %s take to start. The start order applies here, but each start takes almost no time."},
	{(*cluster.ServiceSpec).PowerFenced,
		"The time that power fencing and unmounting take for %s. A fence device works here unless it failed its last test, and never powers a node on."},
	{func(s *cluster.ServiceSpec) bool { return len(s.Approvers) > 0 },
		"The approvers of %s. No failover is approved here."},
	{func(s *cluster.ServiceSpec) bool { return s.Failback == "automatic" },
		"Automatic failback of %s, unless the events end with a duration of at least failback_after."},
}

// notCovered describes what this cluster has and the simulation leaves out.
func (l *live) notCovered(steps []step, version string) (out []string) {
	if len(l.away) > 0 {
		out = append(out, "Services that the other site owns: "+listed(l.away)+". Run the command there.")
	}
	for _, limit := range specLimits {
		var names []string
		for i := range l.spec.Services {
			if s := &l.spec.Services[i]; !slices.Contains(l.away, s.Name) && limit.applies(s) {
				names = append(names, s.Name)
			}
		}
		if len(names) > 0 {
			out = append(out, fmt.Sprintf(limit.text, listed(names)))
		}
	}
	add := func(text string, applies func(*state.Service) bool) {
		var names []string
		for i := range l.state.Services {
			if s := &l.state.Services[i]; applies(s) {
				names = append(names, s.Name)
			}
		}
		if len(names) > 0 {
			out = append(out, fmt.Sprintf(text, listed(names)))
		}
	}
	add("The resync of %s. Replicas that are reachable but not in sync now stay that way here.", func(s *state.Service) bool { return !s.Stopped && l.behind(s) != 0 })
	add("The scheduled switchover of %s.", func(s *state.Service) bool { return s.Appointment != nil && s.Appointment.Missed == "" })
	add("The problem with fencing of %s that hanode status reports. Fencing always works here.", func(s *state.Service) bool { return l.service(s.Name).FenceDoubt != 0 })
	if slices.ContainsFunc(steps, func(s step) bool { return s.verb == returns || s.verb == heals }) {
		add("The time to resynchronize %s. A replica that reconnects catches up immediately here.", func(s *state.Service) bool { return s.Lock.Data })
	}
	if gone := l.summary.Unreachable; gone != 0 {
		out = append(out, "The reason why members are unreachable now ("+l.names(gone)+"). They are simulated as powered off, so heal does not bring them back, and as undamaged when they return.")
	}
	hidden := l.cutFrom(l.summary.Self)
	for i := range l.state.Services {
		hidden |= l.state.Services[i].Side.Excluded &^ l.summary.Unreachable
	}
	if hidden != 0 {
		out = append(out, "The health of members that are excluded or do not report to "+l.in.Node+" ("+l.names(hidden)+"). They are simulated as healthy, and as serving what the log assigns to them.")
	}
	if l.next != nil {
		out = append(out, "Validation of the spec on the nodes, and restarts that applying it causes. See hanode apply --plan.")
		if l.final.VoteRolesInForce().Excluded != l.state.VoteRolesInForce().Excluded {
			out = append(out, "The change of votes in the spec. The current voters are used.")
		}
	}
	var others []string
	for i := range l.state.Members {
		if m := &l.state.Members[i]; !m.Removed && version != "" && m.Version != version {
			others = append(others, m.Name)
		}
	}
	if len(others) > 0 {
		out = append(out, "The different version of hanode on "+listed(others)+". All members run version "+version+" here.")
	}
	return out
}

// listed joins the first few names.
func listed(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
