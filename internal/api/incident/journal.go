package incident

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

const (
	// MaxPending is how many events a node keeps while it has no quorum. Beyond that, it drops the oldest about alarms.
	MaxPending = 100

	// An alarm that flaps is logged at most maxFlaps times within flapWindow, so that it cannot displace all other events.
	maxFlaps   = 3
	flapWindow = 10 * time.Minute

	lateAfter     = 10 * time.Second // an event that is recorded later than this states when it happened
	topicIncident = "incident-"      // followed by the cause
)

// Event is an entry for the cluster's event log.
type Event struct {
	At                     time.Time
	Kind, Object, Severity string
	Topic                  string // what other nodes may record an event about as well: an alarm code, or that of an incident; "" if they cannot
	Text                   string
}

func (r *record) topic() string { return topicIncident + string(r.Cause) }

// StoredKind is the kind under which the log keeps the event. The log has no other field for the topic.
func (e *Event) StoredKind() string { return strings.TrimSpace(e.Kind + " " + e.Topic) }

// SplitKind reverses StoredKind. It returns the kind of any other event unchanged.
func SplitKind(stored string) (kind, topic string) {
	kind, topic, _ = strings.Cut(stored, " ")
	return kind, topic
}

// TextAt is the text of an event that is recorded at now. The log stamps an event with that time.
func (e *Event) TextAt(now time.Time) string {
	if now.Sub(e.At) < lateAfter {
		return e.Text
	}
	return fmt.Sprintf("%s (happened at %s, recorded %s later)", e.Text, e.At.UTC().Format("2006-01-02 15:04:05 MST"), human.Duration(now.Sub(e.At)))
}

// Duplicates reports whether another node has just recorded the same. log is the end of the cluster's log, oldest first.
func (e *Event) Duplicates(log []Event) bool {
	if slices.ContainsFunc(log, e.sameOccurrence) {
		return true
	}
	for _, other := range slices.Backward(log) {
		if e.Topic != "" && other.Object == e.Object && other.Topic == e.Topic {
			return other.Kind == e.Kind && other.At.Sub(e.At).Abs() < relapse
		}
	}
	return false
}

// sameOccurrence recognizes the repetitions that the latest event of a topic does not reveal. One node can record both the
// beginning and the end of a short incident before the next records its beginning, and a line about many alarms has no topic.
func (e *Event) sameOccurrence(other Event) bool {
	switch {
	case other.Kind != e.Kind || other.Object != e.Object || other.Topic != e.Topic || other.At.Sub(e.At).Abs() > mergeSlack:
		return false
	case e.Kind == api.EventIncidentBegan:
		return e.Topic != topicIncident+string(api.CauseQuorum) // only the node itself records a lost quorum, possibly several at once
	}
	return e.Object == "" && other.Text == e.Text
}

// journal turns the changes of alarms and incidents into events, and keeps them until they are in the log.
type journal struct {
	pending []Event
	logged  map[Key]loggedAlarm
	raises  map[Key][]time.Time
}

type loggedAlarm struct {
	Alarm
	incident *record
}

func newJournal() journal {
	return journal{logged: map[Key]loggedAlarm{}, raises: map[Key][]time.Time{}}
}

func (t *Tracker) record(e Event) {
	if len(t.pending) >= MaxPending {
		i := max(0, slices.IndexFunc(t.pending, func(old Event) bool { return !strings.HasPrefix(old.Topic, topicIncident) }))
		t.pending = slices.Delete(t.pending, i, i+1)
	}
	t.pending, t.changed = append(t.pending, e), true
}

// recordIncident leaves the events about this node's own absence to the nodes that observed it.
func (t *Tracker) recordIncident(r *record, e Event) {
	if r.Cause != api.CauseNode || r.Object != t.self {
		t.record(e)
	}
}

// NextEvent returns the oldest event that is not in the log yet.
func (t *Tracker) NextEvent() (Event, bool) {
	if len(t.pending) == 0 {
		return Event{}, false
	}
	return t.pending[0], true
}

// Recorded says that an event is in the log.
func (t *Tracker) Recorded(e Event) {
	if i := slices.Index(t.pending, e); i >= 0 {
		t.pending, t.changed = slices.Delete(t.pending, i, i+1), true
	}
}

// LogAlarms compares the active alarms with those that have been logged. Call it after Assign.
func (t *Tracker) LogAlarms(alarms []Alarm, now time.Time) {
	maps.DeleteFunc(t.raises, func(_ Key, at []time.Time) bool { return now.Sub(at[len(at)-1]) >= flapWindow })
	var raised, cleared []loggedAlarm
	active := map[Key]bool{}
	for _, a := range alarms {
		k := a.key()
		active[k] = true
		r := t.attached[k]
		if old, ok := t.logged[k]; ok && compareSeverity(a.Severity, old.Severity) >= 0 || r != nil && !r.Confirmed || a.Code == alarm.MoreAlarms.Code {
			continue
		}
		earlier := t.raises[k]
		if len(earlier) == maxFlaps && now.Sub(earlier[0]) < flapWindow {
			continue
		}
		t.raises[k] = append(earlier[max(0, len(earlier)-maxFlaps+1):], now)
		t.logged[k] = loggedAlarm{a, r}
		raised = append(raised, t.logged[k])
	}
	for k, a := range t.logged {
		if !active[k] {
			cleared = append(cleared, a)
			delete(t.logged, k)
		}
	}
	t.recordAlarms(cleared, api.EventAlarmCleared, now)
	t.recordAlarms(raised, api.EventAlarmRaised, now)
}

// recordAlarms writes one event for each alarm, or one for all alarms of a code if there are many.
func (t *Tracker) recordAlarms(all []loggedAlarm, kind string, now time.Time) {
	slices.SortFunc(all, func(a, b loggedAlarm) int {
		return cmp.Or(compareBool(b.namesCause(), a.namesCause()), cmp.Compare(a.Code, b.Code), a.Since.Compare(b.Since), cmp.Compare(a.Object, b.Object))
	})
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].Code == all[0].Code {
			n++
		}
		if n <= maxNames {
			n = 1
		}
		t.recordBatch(all[:n], kind, now)
		all = all[n:]
	}
}

func (t *Tracker) recordBatch(batch []loggedAlarm, kind string, now time.Time) {
	a := batch[0]
	e := Event{At: a.Since, Kind: kind, Object: a.Object, Severity: a.Severity}
	subject := "alarm " + a.Code + " on " + t.self + " "
	if alarm.OfMember(a.Code) || a.Code == alarm.FailedOver.Code || a.Code == alarm.Held.Code { // all nodes raise these alike
		subject, e.Topic = "alarm "+a.Code+" ", a.Code
	}
	objects := make([]string, len(batch))
	for i := range batch {
		objects[i] = batch[i].Object
	}
	verb, detail := "raised", ": "+clip(a.Text)
	if len(batch) > 1 {
		detail = ". The first: " + clip(a.Text)
	}
	if kind == api.EventAlarmCleared {
		e.At, e.Severity = now, alarm.Info
		verb, detail = "cleared", " after "+human.Duration(max(0, now.Sub(a.Since)))
	}
	e.Text = subject + verb + detail
	if len(batch) > 1 {
		e.Object, e.Topic, e.Text = "", "", subject+verb+" for "+list(objects, "and")+detail
	}
	if r := a.incident; r != nil {
		e.Text += " (incident " + r.ID + ")"
		r.note(e.At, "The alarm "+a.Code+" was "+verb+" for "+list(objects, "and")+".")
	}
	t.record(e)
}
