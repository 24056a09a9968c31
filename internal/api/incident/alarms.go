package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// Key identifies an alarm.
type Key struct{ Code, Object string }

// Alarm is an active alarm of this node.
type Alarm struct {
	alarm.Alarm
	Since  time.Time
	Listed bool // false: the node has too many alarms to list or send this one
}

func (a *Alarm) key() Key { return Key{a.Code, a.Object} }

// namesCause reports whether the alarm is about a cause, and not about one of its consequences.
func (a *Alarm) namesCause() bool { return alarm.PartOf(a.Code) == alarm.Cause }

// urgent reports whether the alarm needs an operator even after the incident has been acknowledged.
func (a *Alarm) urgent() bool { return a.Severity == alarm.Crit || a.Code == alarm.Divergent.Code }

// service is the name with which the object of a service's alarm begins.
func (a *Alarm) service() string {
	name, _, _ := strings.Cut(a.Object, "/")
	name, _, _ = strings.Cut(name, " ")
	return name
}

// Ack is an acknowledgment in the cluster's log.
type Ack struct {
	Code, Object, Who string
	At                time.Time
}

// Covers reports whether it acknowledges an alarm that has been active since the given time.
func (k *Ack) Covers(code, object string, since time.Time) bool {
	return k.Code == code && (k.Object == "" || k.Object == object) && k.At.UnixMilli() >= since.UnixMilli()
}

// AckCode is the Code of the acknowledgment of an incident. No alarm has it, so older members ignore it.
const AckCode = "incident"

// AckObject is the Object of the acknowledgment of an incident. It describes the fault instead of naming an ID,
// because a node that is unreachable now may have recorded the same fault under another ID.
func AckObject(in *api.Incident, now time.Time) string {
	fault := fmt.Sprintf("%s %s %d %d", in.Cause, cmp.Or(in.Object, "-"), in.Began.UnixMilli(), cmp.Or(in.Ended.Time, now).UnixMilli())
	return strings.Join(append([]string{fault}, in.Aliases...), " ") // merged records may name another cause; older versions ignore them
}

func ackedIncident(object string) (in api.Incident, ok bool) {
	var cause string
	var began, ended int64
	_, err := fmt.Sscanf(object, "%s %s %d %d", &cause, &in.Object, &began, &ended)
	in.Cause, in.Began, in.Ended = api.Cause(cause), api.At(time.UnixMilli(began)), api.At(time.UnixMilli(ended))
	if err == nil {
		in.Aliases = strings.Fields(object)[4:]
	}
	return in, err == nil
}

const (
	alarmLag   = 10 * time.Second // an alarm may outlast its cause by this much
	replicaLag = time.Minute      // an alarm about a replica may begin this long after the cause is gone
)

// Assign finds the incident of each active alarm, and applies the acknowledgments.
func (t *Tracker) Assign(alarms []Alarm, acks []Ack, now time.Time) {
	for _, r := range t.records {
		r.alarms = nil
	}
	attached := map[Key]*record{}
	var overflow []*record // the incidents of the alarms that are not listed
	for i := range alarms {
		a := &alarms[i]
		r := t.incidentOf(a, now)
		if !a.Listed && !slices.Contains(overflow, r) {
			overflow = append(overflow, r)
		}
		if r != nil {
			attached[a.key()], r.alarms = r, append(r.alarms, *a)
		}
	}
	if i := slices.IndexFunc(alarms, func(a Alarm) bool { return a.Code == alarm.MoreAlarms.Code }); i >= 0 && len(overflow) > 0 && !slices.Contains(overflow, nil) {
		attached[alarms[i].key()], overflow[0].alarms = overflow[0], append(overflow[0].alarms, alarms[i])
	}
	t.attached = attached
	for _, r := range t.records {
		if len(r.alarms) > 0 && !r.AtStart && !r.mayBeRestart() && !r.Confirmed {
			t.confirm(r, now)
		}
		t.escalate(r, now)
		if r.AckedBy != "" {
			continue
		}
		if k := r.findAck(acks); k != nil {
			r.AckedBy, r.AckedAt, t.changed = k.Who, k.At, true
			r.note(k.At, "Acknowledged by "+k.Who+".")
		}
	}
}

// mayBeRestart reports whether a member may have been shut down gracefully, has interrupted no service, and has no alarm of its own yet.
func (r *record) mayBeRestart() bool {
	return (r.ShutDown || r.otherVersion && !r.Restarted) && len(r.Services) == 0 && !slices.ContainsFunc(r.alarms, func(a Alarm) bool { return a.namesCause() || a.urgent() })
}

// incidentOf returns nil for an alarm that no known incident explains.
func (t *Tracker) incidentOf(a *Alarm, now time.Time) *record {
	k := t.services[a.service()]
	switch part := alarm.PartOf(a.Code); {
	case part == alarm.Unrelated || a.Code == alarm.MoreAlarms.Code:
		return nil
	case a.Code == alarm.SiteSilent.Code:
		return t.recent(api.CauseSite, a.Object, now, alarmLag)
	case part == alarm.Cause:
		var r *record
		if a.Code != alarm.NoQuorum.Code {
			r = cmp.Or(t.recent(api.CauseNode, a.Object, now, alarmLag), t.recent(api.CauseWitness, a.Object, now, alarmLag))
		}
		if r != nil && !r.causeWithin(a.Since, time.Second) { // the member had returned before this alarm was raised
			r = nil
		}
		return cmp.Or(r, t.recent(api.CauseQuorum, t.self, now, alarmLag))
	case a.Code == alarm.LinkDown.Code: // its object begins with a member
		return t.find(func(r *record) bool {
			return r.Cause == api.CausePartition && r.causeWithin(now, alarmLag) && (r.Object == t.self+"/"+a.service() || r.Object == a.service()+"/"+t.self)
		})
	case k == nil:
		return nil
	case a.Code == alarm.FailedOver.Code:
		if k.moved != nil && k.moved.Confirmed { // otherwise it has been pruned
			return k.moved
		}
		return nil
	case part == alarm.Outage:
		if o := k.latest.outageOf(a.service()); o.isOpen() || o != nil && now.Sub(o.Until) <= alarmLag {
			return k.latest
		}
		return nil
	}
	old, r := t.attached[a.key()], t.causeOfReplicaAlarm(a, k, now)
	if old != nil && old.Confirmed && (old.active() || r == nil || !r.active()) {
		return old
	}
	return r
}

func (t *Tracker) causeOfReplicaAlarm(a *Alarm, k *known, now time.Time) *record {
	return t.find(func(r *record) bool {
		began := r.Began
		if r.Cause == api.CausePartition { // it is dated when it was noticed, and replication may have failed earlier
			began = began.Add(-alarmLag)
		}
		if !r.causeWithin(now, replicaLag) || a.Since.Before(began) {
			return false
		}
		if r.Interrupted && a.Code == alarm.Divergent.Code { // this node has missed the takeover that caused it
			return false
		}
		x, y, _ := strings.Cut(r.Object, "/")
		switch betweenSites := a.Code == alarm.SiteLag.Code || a.Code == alarm.SiteManual.Code; r.Cause {
		case api.CauseQuorum:
			return true
		case api.CauseSite:
			return (betweenSites || a.Code == alarm.Divergent.Code) && slices.Contains(k.partners, x)
		case api.CauseNode:
			return !betweenSites && slices.Contains(k.partners, x)
		case api.CausePartition:
			if !r.Confirmed && cmp.Or(t.recent(api.CauseNode, x, now, blip), t.recent(api.CauseNode, y, now, blip)) != nil {
				return false // the links of a returning node do not all come up at once
			}
			return !betweenSites && slices.Contains(k.partners, x) && slices.Contains(k.partners, y)
		}
		return false
	})
}

// escalate withdraws the acknowledgment when an incident gets a new kind of urgent alarm.
func (t *Tracker) escalate(r *record, now time.Time) {
	for i := range r.alarms {
		a := &r.alarms[i]
		if !a.urgent() || a.Code == alarm.MoreAlarms.Code || slices.Contains(r.Urgent, a.Code) {
			continue
		}
		r.Urgent, t.changed = append(r.Urgent, a.Code), t.changed || r.Confirmed
		if a.Severity == alarm.Crit {
			r.Severity = alarm.Crit
		}
		if r.AckedBy != "" && a.Since.After(r.AckedAt) {
			r.AckedBy, r.AckedAt, r.Escalated = "", time.Time{}, a.Since
			r.note(now, "The new alarm "+a.Code+" needs another acknowledgment.")
		}
	}
}

// findAck returns what acknowledges the incident: an acknowledgment of the incident itself, of the alarm that names
// its cause, of all its alarms, or of the failovers that were all that remained of it.
func (r *record) findAck(acks []Ack) *Ack {
	if len(acks) == 0 || !r.Confirmed && len(r.alarms) == 0 {
		return nil
	}
	self := api.Incident{Cause: r.Cause, Object: r.object(), Began: api.At(r.Began), Ended: api.At(r.Ended)}
	var slack time.Duration
	if !r.active() { // Merge may list it under the ID of another node's record, and the acknowledgment then describes that one
		slack = mergeSlack
	}
	var ofAlarm *Ack
	covered := map[Key]bool{}
	for i := range acks {
		k := &acks[i]
		if k.At.Before(r.Escalated) || k.At.Before(r.Began) {
			continue
		}
		if k.Code == AckCode {
			if in, ok := ackedIncident(k.Object); ok && (sameIncident(&in, &self, slack) || slices.Contains(in.Aliases, r.ID)) {
				return k
			}
			continue
		}
		if k.Code == alarm.FailedOver.Code && !r.active() && !r.LastMove.IsZero() && len(r.alarms) == 0 && k.At.After(r.Began) &&
			(k.Object == "" || len(r.Services) == 1 && r.outageOf(k.Object) != nil) {
			return k
		}
		for j := range r.alarms {
			if a := &r.alarms[j]; k.Covers(a.Code, a.Object, a.Since) {
				if a.namesCause() && (r.Cause != api.CauseQuorum || a.Code == alarm.NoQuorum.Code) {
					return k
				}
				covered[a.key()], ofAlarm = true, k
			}
		}
	}
	if len(covered) < len(r.alarms) {
		return nil
	}
	return ofAlarm
}

// Lookup returns the incident that Assign found for an alarm, and who has acknowledged it. Both may be empty.
func (t *Tracker) Lookup(k Key) (id, ackedBy string) {
	if r := t.attached[k]; r != nil {
		return r.ID, r.AckedBy
	}
	return "", ""
}

func countAlarms(alarms []Alarm) (out []api.IncidentAlarm) {
	sorted := slices.Clone(alarms)
	slices.SortStableFunc(sorted, compareAlarms)
	for _, a := range sorted {
		i := slices.IndexFunc(out, func(c api.IncidentAlarm) bool { return c.Code == a.Code })
		switch {
		case a.Code == alarm.MoreAlarms.Code: // those are counted under their own codes
		case i < 0:
			out = append(out, api.IncidentAlarm{Code: a.Code, Severity: a.Severity, Count: 1})
		default:
			out[i].Count++
		}
	}
	return out
}

// compareAlarms sorts the cause first, and then the most urgent.
func compareAlarms(a, b Alarm) int {
	return cmp.Or(compareBool(b.namesCause(), a.namesCause()), compareSeverity(a.Severity, b.Severity), compareBool(b.urgent(), a.urgent()),
		compareBool(b.Code == alarm.NoQuorum.Code, a.Code == alarm.NoQuorum.Code))
}

// IsKeyAlarm reports whether a short screen shows one alarm of this kind in full, because it names the cause of the
// incident or needs a remedy of its own. Without a quorum, nothing else can be fixed first.
func IsKeyAlarm(in *api.Incident, kind api.IncidentAlarm) bool {
	if in.Cause == api.CauseQuorum && slices.ContainsFunc(in.Alarms, func(a api.IncidentAlarm) bool { return a.Code == alarm.NoQuorum.Code }) {
		return kind.Code == alarm.NoQuorum.Code
	}
	a := Alarm{Alarm: alarm.Alarm{Code: kind.Code, Severity: kind.Severity}}
	return a.namesCause() || a.urgent()
}

// CauseFirst returns the alarms with those that name a cause moved to the front.
func CauseFirst(alarms []api.Alarm) []api.Alarm {
	out := slices.Clone(alarms)
	slices.SortStableFunc(out, func(a, b api.Alarm) int {
		return compareBool(alarm.PartOf(b.Code) == alarm.Cause, alarm.PartOf(a.Code) == alarm.Cause)
	})
	return out
}
