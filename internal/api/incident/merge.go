package incident

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// mergeSlack allows for the intervals at which nodes observe, and for their clocks.
const mergeSlack = 3 * time.Second

// sameIncident reports whether two records describe one fault. An isolated node records a lost quorum where the
// others record that node as unreachable.
func sameIncident(a, b *api.Incident, slack time.Duration) bool {
	before := func(x, y *api.Incident) bool { return !x.Active() && x.Ended.Add(slack).Before(y.Began.Time) }
	isolated := func(x, y *api.Incident) bool { // a quorum that is lost later has another cause
		return x.Cause == api.CauseQuorum && y.Cause == api.CauseNode && x.Began.Sub(y.Began.Time) <= mergeSlack && !wouldHideLoss(x, y)
	}
	switch {
	case before(a, b) || before(b, a):
		return false
	case a.Cause == api.CauseQuorum && b.Cause == api.CauseQuorum:
		return true
	case sameOutage(a, b) || sameOutage(b, a):
		return true
	}
	return a.Object == b.Object && (a.Cause == b.Cause || isolated(a, b) || isolated(b, a))
}

// wouldHideLoss reports whether only the isolated node has recorded what a move has lost, as when it is forced after the active node has
// died. The other record would replace it. An automatic failover is different, because the nodes with the quorum record that separately.
func wouldHideLoss(isolated, other *api.Incident) bool {
	return isolated.Lost != "" && other.Affected == 0 &&
		!slices.ContainsFunc(isolated.Alarms, func(a api.IncidentAlarm) bool { return a.Code == alarm.FailedOver.Code })
}

// sameOutage reports whether a record of failed services only repeats outages that another record has. A node that starts
// during an outage has not seen its cause.
func sameOutage(late, other *api.Incident) bool {
	isNew := func(u api.Unserved) bool {
		return !slices.ContainsFunc(other.Unserved, func(o api.Unserved) bool {
			return o.Service == u.Service && !u.From.Before(o.From.Add(-mergeSlack)) && (o.Until.IsZero() || u.From.Before(o.Until.Time))
		})
	}
	return late.Cause == api.CauseService && len(late.Unserved) > 0 && !slices.ContainsFunc(late.Unserved, isNew)
}

// unserved lists the outages that are long enough for another node to record as failures. All nodes choose the same ones.
func (r *record) unserved() (out []api.Unserved) {
	const mostListed = 16
	for _, o := range r.Services {
		if o.Clients != api.ClientsUnknown && (o.isOpen() || o.Until.Sub(o.Began) >= downAfter) {
			out = append(out, api.Unserved{Service: o.Name, From: api.At(o.Began), Until: api.At(o.Until)})
		}
	}
	slices.SortFunc(out, func(a, b api.Unserved) int { return cmp.Compare(a.Service, b.Service) })
	return slices.Clone(out[:min(len(out), mostListed)])
}

// Merge combines the records of several nodes into one incident for each fault, the newest first. The result does not
// depend on which node merges.
func Merge(records ...[]api.Incident) []api.Incident {
	all := slices.Concat(records...)
	slices.SortStableFunc(all, compareKnowledge)
	var out []api.Incident
	for _, group := range groupByID(all) {
		in, best := group[0], -1
		for i := range out {
			have := &out[i]
			if !sameIncident(have, &in, mergeSlack) || slices.ContainsFunc(group, func(r api.Incident) bool { return distinct(have, &r) }) {
				continue
			}
			if best < 0 || have.Began.Sub(in.Began.Time).Abs() < out[best].Began.Sub(in.Began.Time).Abs() {
				best = i
			}
		}
		if best < 0 {
			best, out, group = len(out), append(out, in), group[1:]
		}
		for i := range group {
			absorb(&out[best], &group[i])
		}
	}
	slices.SortStableFunc(out, func(a, b api.Incident) int { return b.Began.Compare(a.Began.Time) })
	return out
}

// groupByID keeps the records with one ID together. Otherwise one of them could be merged with a neighboring fault, and
// the ID would name two incidents.
func groupByID(all []api.Incident) (groups [][]api.Incident) {
	for _, in := range all {
		if i := slices.IndexFunc(groups, func(g []api.Incident) bool { return g[0].ID == in.ID && sameIncident(&g[0], &in, mergeSlack) }); i >= 0 {
			groups[i] = append(groups[i], in)
		} else {
			groups = append(groups, []api.Incident{in})
		}
	}
	return groups
}

// distinct reports whether one node made both records, which makes them two faults. But a node that was paused may record
// both its lost quorum and its failovers.
func distinct(have, in *api.Incident) bool {
	return slices.ContainsFunc(in.RecordedBy, func(node string) bool { return slices.Contains(have.RecordedBy, node) }) &&
		!(ofItself(in) && have.Began.Sub(in.Began.Time).Abs() <= mergeSlack)
}

// ofItself reports whether a record is about the node that made it.
func ofItself(in *api.Incident) bool {
	return in.Cause != api.CauseService && slices.Contains(in.RecordedBy, in.Object)
}

// compareKnowledge sorts the best informed record first. A node knows least about its own absence.
func compareKnowledge(a, b api.Incident) int {
	return cmp.Or(compareBool(ofItself(&a), ofItself(&b)), cmp.Compare(b.Affected, a.Affected),
		compareBool(a.Cause == api.CauseService, b.Cause == api.CauseService), compareBool(a.LongestOutageMs < 0, b.LongestOutageMs < 0),
		compareBool(a.LongestOutageBound == api.LowerBound, b.LongestOutageBound == api.LowerBound), compareBool(a.Lost == "", b.Lost == ""),
		compareSeverity(a.Severity, b.Severity), slices.Compare(a.RecordedBy, b.RecordedBy))
}

func absorb(into, other *api.Incident) {
	if other.ID != into.ID {
		into.Aliases = addOnce(slices.Clone(into.Aliases), other.ID)
	}
	for _, node := range other.RecordedBy {
		into.RecordedBy = addOnce(slices.Clone(into.RecordedBy), node)
	}
	into.Alarms = slices.Clone(into.Alarms)
	for _, a := range other.Alarms {
		if i := slices.IndexFunc(into.Alarms, func(have api.IncidentAlarm) bool { return have.Code == a.Code }); i >= 0 {
			into.Alarms[i].Count = max(into.Alarms[i].Count, a.Count)
		} else {
			into.Alarms = append(into.Alarms, a)
			if a.Code == alarm.FailedOver.Code && into.Affected == 0 && into.Cause == api.CauseNode && ofItself(other) {
				into.Summary = "No service failed over from " + into.Object + ". It reports failovers from other nodes during that time."
			}
		}
	}
	// An urgent alarm that only the other node has must not hide behind an earlier acknowledgment.
	if other.AckedBy == "" && hasUrgentAlarm(other) {
		into.AckedBy, into.AckedAt = "", api.Time{}
	}
}

func hasUrgentAlarm(in *api.Incident) bool {
	return slices.ContainsFunc(in.Alarms, func(a api.IncidentAlarm) bool { return a.Severity == alarm.Crit || a.Code == alarm.Divergent.Code })
}

// MergeInto adds the incidents of other nodes to a status, sorts them by importance, and makes its alarms refer to them.
func MergeInto(s *api.Status, others ...[]api.Incident) {
	s.Incidents = Merge(append(others, s.Incidents)...)
	slices.SortStableFunc(s.Incidents, func(a, b api.Incident) int {
		if !a.Active() && !b.Active() { // Merge has put the newest first
			return cmp.Or(compareBool(a.AckedBy != "", b.AckedBy != ""), compareBool(hasUrgentAlarm(&b), hasUrgentAlarm(&a)))
		}
		return cmp.Or(compareBool(a.AckedBy != "", b.AckedBy != ""), compareBool(b.Active(), a.Active()), compareSeverity(a.Severity, b.Severity))
	})
	for i := range s.Alarms {
		a := &s.Alarms[i]
		if j := slices.IndexFunc(s.Incidents, func(in api.Incident) bool { return a.Incident != "" && in.HasID(a.Incident) }); j >= 0 {
			a.Incident = s.Incidents[j].ID
		}
	}
}
