package notify

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
)

// How long an alarm waits for its incident at most, in case whatever calls Fold is stuck.
const (
	maxHold      = 30 * time.Second
	maxHoldCrit  = 10 * time.Second
	maxHoldForID = 3 * time.Second
)

// Key identifies an alarm.
type Key struct{ Code, Object string }

// Count is the number of an incident's active alarms with one code.
type Count struct {
	Code  string `json:"code"`
	Count int    `json:"count"`
}

// Fold combines the alarms of one incident into one notification. It applies to the alerts that combine.
// The others receive each alarm.
type Fold struct {
	Incident string
	URL      string // of the incident in the console; may be empty
	Alarms   []Key
	Counts   []Count
	Acked    bool
	Wait     bool // nothing is sent yet

	// Lead is the alarm that is sent with the following in place of its own. It keeps its code, object and severity.
	Lead         Key
	Text, Remedy string

	Also []Key // the alarms that are sent as they are, and only name the incident
}

// folding is what an alarm knows of its incident.
type folding struct {
	fold   *Fold
	judged bool            // Fold has seen the alarm since it was raised
	also   bool            // it is in fold.Also
	seen   cluster.Instant // when Due first saw it
}

// Fold replaces the folds. seen lists the alarms that the caller has considered, including those without an incident.
func (d *Desk) Fold(seen []Key, folds []Fold) {
	for _, k := range seen {
		if s := d.find(k.Code, k.Object); s.stands() {
			s.fold, s.judged, s.also = nil, true, false
		}
	}
	for i := range folds {
		for _, k := range folds[i].Alarms {
			if s := d.find(k.Code, k.Object); s.stands() {
				s.fold = &folds[i]
			}
		}
		for _, k := range folds[i].Also {
			if s := d.find(k.Code, k.Object); s.stands() {
				s.also = true
			}
		}
	}
}

// combines reports whether the alert gets one notification for an incident. Programs and webhooks may act on each
// alarm, so they have to ask for that.
func (a *alert) combines() bool {
	return a.service == "" && (a.spec.Combine || a.spec.Kind != "exec" && a.spec.Kind != "webhook")
}

// heldUntil is the time before which an alert does not receive an alarm, or 0. A top-level alert that does not combine
// waits only for the ID of the incident.
func (d *Desk) heldUntil(s *standing, a *alert, now cluster.Instant) cluster.Instant {
	if s.seen == 0 {
		s.seen = now
	}
	switch {
	case !d.holding || s.over || a.service != "" || alarm.PartOf(s.Code) == alarm.Unrelated:
		return 0
	case s.judged && (s.fold == nil || !s.fold.Wait || !a.combines()):
		return 0
	case !a.combines():
		return s.seen.Add(maxHoldForID)
	case s.Severity == alarm.Crit:
		return s.seen.Add(maxHoldCrit)
	}
	return s.seen.Add(maxHold)
}

// as returns the alarm as an alert receives it. folded means that another alarm is sent in its place.
func (s *standing) as(a *alert) (out Alarm, folded bool) {
	f, out := s.fold, s.Alarm
	switch {
	case f == nil || s.also || a.service != "":
		return out, false
	case f.Lead != Key{s.Code, s.Object}:
		return out, a.combines()
	case !a.combines() && alarm.PartOf(s.Code) != alarm.Cause: // the alarm of one service must not describe the others
		return out, false
	}
	out.Text, out.Remedy = f.Text, f.Remedy
	return out, false
}

func (s *standing) job(a *alert, state string) Job {
	j := Job{Alert: a.id(), Spec: a.spec, State: state}
	j.Alarm, _ = s.as(a)
	if f := s.fold; f != nil {
		j.Incident, j.URL = f.Incident, f.URL
		if a.service == "" && state != Over {
			j.Counts = f.Counts
		}
	}
	return j
}

// Fold says which alarms belong to incidents. With Config.Folds, call it every few seconds.
func (n *Notifier) Fold(seen []Key, folds []Fold) { n.with(func() { n.desk.Fold(seen, folds) }) }
