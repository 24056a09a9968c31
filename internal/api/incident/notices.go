package incident

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

const (
	quietFor    = 3 * time.Second  // without progress for this long, an incident has settled
	settleLimit = 20 * time.Second // its notification is sent after this time at the latest
	urgentLimit = 3 * time.Second  // an urgent alarm waits this long at most, in case a failover in progress clears it

	urgentGrace = 15 * time.Second // when some of many urgent alarms have cleared, the others get this long to clear too
	remindAfter = 5 * time.Minute  // without an acknowledgment, the other codes of an incident are sent after this time
	maxSingly   = 8                // up to this many urgent alarms with one code are all sent
)

// Notice says how the alarms of an incident are to be sent. Receivers select by code and severity, so an alarm
// always keeps its own, and every code reaches them unless somebody acknowledges the incident first.
type Notice struct {
	Incident api.Incident
	Alarms   []Key
	Wait     bool // the incident is still developing, so nothing is to be sent yet

	// Lead is the alarm that is sent with the following in place of its own. There may be none.
	Lead         Key
	Text, Remedy string

	Also []Key // the alarms that are sent as they are
}

// delivery is what has been sent of an incident's alarms since the daemon started.
type delivery struct {
	lead     Key
	sent     map[Key]bool         // those that are still active, including the lead
	severity string               // the highest so far
	lastSent map[string]time.Time // by code: when one that had been sent was last active
	lastMany map[string]time.Time // by code: when there were last more than maxSingly
}

// Notices returns one for each incident with active alarms, as of the last Assign.
func (t *Tracker) Notices(now time.Time) (out []Notice) {
	for _, r := range t.records {
		if len(r.alarms) == 0 {
			r.delivery.sent = nil
			continue
		}
		n := Notice{Incident: r.view(t.self, now, false), Wait: !r.Notified && !r.settled(now)}
		for i := range r.alarms {
			n.Alarms = append(n.Alarms, r.alarms[i].key())
		}
		lead := t.chooseLead(r)
		if lead != nil {
			n.Lead, n.Text = lead.key(), sentences(n.Incident.Title, n.Incident.Summary, n.Incident.Lost)
			if !lead.namesCause() && lead.Code != alarm.FailedOver.Code {
				n.Text = sentences(n.Text, period(lead.Text))
			}
			n.Remedy = sentences(append(slices.Clone(n.Incident.Actions), "For details, run hanode incident show "+r.ID+".")...)
		}
		due := t.chooseDue(r, lead, now)
		for _, a := range due {
			if a != lead {
				n.Also = append(n.Also, a.key())
			}
		}
		if !n.Wait {
			t.changed, r.Notified = t.changed || !r.Notified && r.Confirmed, true
			r.delivery.remember(n.Lead, due, r.alarms, now)
		}
		out = append(out, n)
	}
	return out
}

// settled reports whether a notification would now describe the whole incident, or must not wait any longer.
func (r *record) settled(now time.Time) bool {
	moving := now.Sub(r.LastMove) < quietFor
	switch {
	case now.Sub(r.Opened) >= settleLimit:
		return true
	case slices.ContainsFunc(r.alarms, func(a Alarm) bool { return a.urgent() && (!moving || now.Sub(a.Since) >= urgentLimit) }):
		return true
	case r.Cleared.IsZero() && r.Cause != api.CauseService && r.Cause != api.CausePartition &&
		!slices.ContainsFunc(r.alarms, func(a Alarm) bool { return a.namesCause() }): // the alarm about the cause is still to come
		return false
	}
	return now.Sub(r.progress) >= quietFor
}

// aboutOneService reports whether at most one service is involved. Such an incident has too few alarms to combine them.
func (r *record) aboutOneService() bool {
	if len(r.Services) > 1 {
		return false
	}
	names := r.names(nil)
	for i := range r.alarms {
		if a := &r.alarms[i]; a.Ends.OfService() {
			if names = addOnce(names, a.service()); len(names) > 1 {
				return false
			}
		}
	}
	return true
}

// sendable reports whether an alarm may represent others. Failovers are reported by the nodes that did not fail.
func (t *Tracker) sendable(r *record, a *Alarm) bool {
	return a.Listed && a.Code != alarm.MoreAlarms.Code && (a.Code != alarm.FailedOver.Code || r.Object != t.self || r.Cause == api.CauseService)
}

// leavesToOther reports whether another survivor announces the loss of a node: the first reachable one by name.
func (t *Tracker) leavesToOther(r *record) bool {
	return r.Cause == api.CauseNode && r.Object != t.self && len(r.Services) > 1 &&
		slices.ContainsFunc(t.reachable, func(node string) bool { return node < t.self && node != r.Object })
}

// chooseLead returns the alarm that announces the incident: the most severe one, and of those the one that names the cause.
func (t *Tracker) chooseLead(r *record) (best *Alarm) {
	if r.Cause == api.CauseService && r.aboutOneService() { // its alarms say all there is to say
		return nil
	}
	leaves := t.leavesToOther(r)
	for i := range r.alarms {
		switch a := &r.alarms[i]; {
		case a.key() == r.delivery.lead:
			return a
		case !t.sendable(r, a) || leaves && !a.urgent():
		case r.Notified && !(a.namesCause() && r.Cleared.IsZero()):
		case best == nil || cmp.Or(compareSeverity(a.Severity, best.Severity), compareBool(best.urgent(), a.urgent()), compareAlarms(*a, *best)) < 0:
			best = a
		}
	}
	return best
}

// chooseDue returns all alarms that are to be sent, or have been, including the lead.
func (t *Tracker) chooseDue(r *record, lead *Alarm, now time.Time) (due []*Alarm) {
	d, all := &r.delivery, r.aboutOneService()
	count, represented, severity := countByCode(r.alarms), map[string]bool{}, d.severity
	var rest []*Alarm
	for i := range r.alarms {
		if a := &r.alarms[i]; all || a == lead || d.sent[a.key()] {
			due, represented[a.Code], severity = append(due, a), true, moreSevere(severity, a.Severity)
		} else if t.sendable(r, a) {
			rest = append(rest, a)
		}
	}
	outlastsCause := !r.causeWithin(now, remindAfter)
	for _, a := range rest {
		var send bool
		switch pause := now.Sub(d.lastSent[a.Code]); {
		case a.urgent() && count[a.Code] <= maxSingly && now.Sub(d.lastMany[a.Code]) >= urgentGrace:
			send = true
		case represented[a.Code]:
		case a.urgent():
			send = pause >= urgentGrace
		case severity != "" && compareSeverity(a.Severity, severity) < 0: // an alert with a higher threshold has received nothing yet
			send = true
		default:
			send = min(pause, now.Sub(a.Since)) >= remindAfter && (r.AckedBy == "" || outlastsCause)
		}
		if send {
			due, represented[a.Code] = append(due, a), true
		}
	}
	return due
}

func (d *delivery) remember(lead Key, due []*Alarm, active []Alarm, now time.Time) {
	if d.lastSent == nil {
		d.lastSent, d.lastMany = map[string]time.Time{}, map[string]time.Time{}
	}
	d.lead, d.sent = cmp.Or(lead, d.lead), map[Key]bool{}
	for _, a := range due {
		d.sent[a.key()], d.lastSent[a.Code], d.severity = true, now, moreSevere(d.severity, a.Severity)
	}
	for code, n := range countByCode(active) {
		if n > maxSingly {
			d.lastMany[code] = now
		}
	}
}

func countByCode(alarms []Alarm) map[string]int {
	count := map[string]int{}
	for i := range alarms {
		count[alarms[i].Code]++
	}
	return count
}

func moreSevere(a, b string) string {
	if compareSeverity(b, a) < 0 {
		return b
	}
	return a
}
