package notify

import (
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
)

// States of an alarm in a message.
const (
	Raised   = "raised"
	Repeated = "repeated"
	Over     = "over"
)

const (
	MaxAlarms  = 1024             // that a node lists and sends, of each of its three classes: two for each service
	maxCalls   = 8                // at once
	maxTries   = 8                // per message: about three minutes
	retryFirst = time.Second      // doubling
	retryMax   = time.Minute      //
	gap        = 10 * time.Second // between two messages of one alarm to one alert, unless it has become more severe
	giveUpFor  = time.Hour        // after maxTries, where the alert has no repeat interval
)

// Job is one message for one alert.
type Job struct {
	Alert string // its name; "service/name" for a service's own
	Spec  cluster.AlertSpec
	State string // raised, repeated, over
	Alarm Alarm

	Incident, URL string  // of the incident that the alarm is part of, if any
	Counts        []Count // all active alarms of that incident
}

// alert is an alert of the cluster (service "") or of a service.
type alert struct {
	service string
	spec    cluster.AlertSpec
}

func (a *alert) id() string {
	if a.service == "" {
		return a.spec.Name
	}
	return a.service + "/" + a.spec.Name
}

// hears says whether the alarm is one of those that the alert is for.
func (a *alert) hears(al *Alarm) bool {
	owner, _, _ := strings.Cut(al.Object, "/")
	return (a.service == "" || a.service == owner) && rank(al.Severity) >= rank(a.spec.Severity)
}

// weight says what is told first.
func (a *Alarm) weight() int {
	if a.class() == ofCluster {
		return rank(a.Severity) + rank("crit")
	}
	return rank(a.Severity)
}

func rank(severity string) int {
	switch severity {
	case "info":
		return 1
	case "warn":
		return 2
	}
	return 3
}

// Desk is the pure core: it knows what stands, what was told to whom, and so what has to be told when. The zero value
// has no alerts.
type Desk struct {
	alerts    []alert
	alarms    []*standing             // in the order in which they came
	known     map[[2]string]*standing // the same, by code and object
	busy      map[string]bool
	holding   bool   // alarms wait for Fold
	inherited []Sent // by an earlier run of the daemon, and not sent again since
	places
}

// standing is an alarm that stands, or is over while somebody has not been told so.
type standing struct {
	Alarm
	placed      bool // it is listed and told
	over, acked bool
	calls       map[string]*call // by alert
	folding
}

// call is what one alert knows of one alarm.
type call struct {
	told    int             // rank of the severity that was told last; 0: not told that it stands
	at      cluster.Instant // when that was
	quiet   cluster.Instant // no message before, unless more severe
	retry   cluster.Instant // no attempt before
	tries   int             // that failed, of the present message
	running bool

	incident string // that the last message named
	returned bool   // the alarm has cleared and returned since then
}

// Set replaces the alerts. What an alert of the same name was told still counts.
func (d *Desk) Set(alerts []alert) {
	d.alerts = alerts
	ids := map[string]bool{}
	for i := range alerts {
		ids[alerts[i].id()] = true
	}
	for _, s := range d.alarms {
		for id, c := range s.calls {
			if !ids[id] && !c.running {
				delete(s.calls, id)
			}
		}
	}
}

// Raise takes an alarm, or the new text of one that stands. fresh: it did not stand before; kept is false if there is no room even to remember it.
func (d *Desk) Raise(a Alarm) (fresh, kept bool) {
	a.Last = a.Since
	if s := d.find(a.Code, a.Object); s != nil {
		fresh, had := s.over, s.placed
		if !fresh {
			a.Since = s.Since
			d.leave(s)
		}
		if fresh || rank(a.Severity) > rank(s.Severity) {
			s.acked = false
			for _, c := range s.calls {
				if c.returned = c.returned || fresh; c.tries == 0 {
					c.retry = 0 // what was given up for the old alarm gets a new chance
				}
			}
		}
		if fresh {
			s.folding = folding{}
		}
		s.Alarm, s.over = a, false
		d.enter(s, had)
		return fresh, true
	}
	if len(d.alarms) >= maxKnown && !d.dropOver() && a.class() != ofCluster {
		return true, false
	}
	s := &standing{Alarm: a, calls: map[string]*call{}}
	d.alarms = append(d.alarms, s)
	if d.known == nil {
		d.known = map[[2]string]*standing{}
	}
	d.known[[2]string{a.Code, a.Object}] = s
	d.enter(s, false)
	return true, true
}

// enter counts an alarm that stands. One that had a place keeps it.
func (d *Desk) enter(s *standing, had bool) {
	d.left++
	if had || d.room(s) {
		d.place(s)
	}
}

// dropOver forgets an alarm that is over, one of which nobody has to be told so if there is any.
func (d *Desk) dropOver() bool {
	i := slices.IndexFunc(d.alarms, func(s *standing) bool { return s.over && !s.owed() })
	if i < 0 {
		i = slices.IndexFunc(d.alarms, func(s *standing) bool { return s.over })
	}
	if i < 0 {
		return false
	}
	delete(d.known, [2]string{d.alarms[i].Code, d.alarms[i].Object})
	d.alarms = slices.Delete(d.alarms, i, i+1)
	return true
}

// Clear ends an alarm; false: it did not stand.
func (d *Desk) Clear(code, object string) bool {
	s := d.find(code, object)
	if s == nil || s.over {
		return false
	}
	d.leave(s)
	s.over = true
	d.fill()
	return true
}

// Ack ends the repeats of an alarm.
func (d *Desk) Ack(code, object string) {
	if s := d.find(code, object); s != nil {
		s.acked = true
	}
}

// Due returns the messages that are to be sent at now, each of which must be followed by Done, and when the next one
// will be if nothing happens before; 0: never. What is about more than one service comes first, then the most severe, then the oldest. Of one alert one message is
// under way at a time.
func (d *Desk) Due(now cluster.Instant) (jobs []Job, next cluster.Instant) {
	if d.busy == nil {
		d.busy = map[string]bool{}
	}
	d.forget(now)
	first := slices.Clone(d.alarms)
	slices.SortStableFunc(first, func(a, b *standing) int { return b.weight() - a.weight() })
	for _, s := range first {
		owner, _, _ := strings.Cut(s.Object, "/")
		for i := range d.alerts {
			a := &d.alerts[i]
			if a.service != "" && a.service != owner { // skipped early, because a failover raises its alarms under the same lock
				continue
			}
			id := a.id()
			c := s.calls[id]
			if c == nil {
				c = new(call)
			}
			state, at := c.wants(s, a)
			at = max(at, d.heldUntil(s, a, now))
			switch {
			case state == "" || d.busy[id] || at <= now && len(d.busy) >= maxCalls: // the end of a call brings us back
			case at > now:
				if next == 0 || at < next {
					next = at
				}
			default:
				s.calls[id], d.busy[id], c.running = c, true, true
				jobs = append(jobs, s.job(a, state))
			}
		}
	}
	return jobs, next
}

// wants says which message is next, if any, and when.
func (c *call) wants(s *standing, a *alert) (state string, at cluster.Instant) {
	al, folded := s.as(a)
	switch {
	case s.over && c.told > 0:
		return Over, max(c.quiet, c.retry)
	case s.over || !s.placed && a.service == "" || folded || !a.hears(&al):
		return "", 0
	case c.told == 0, (c.returned || c.incident != "") && s.fold != nil && s.fold.Incident != c.incident: // the alarm returned before its end was sent
		return Raised, max(c.quiet, c.retry)
	case rank(al.Severity) > c.told:
		return Raised, c.retry
	case a.spec.Repeat > 0 && !s.acked && (s.fold == nil || !s.fold.Acked):
		return Repeated, max(c.at.Add(a.spec.Repeat), c.retry)
	}
	return "", 0
}

// Done takes the end of a job that Due returned. gaveUp says that it has failed too often and rests; otherwise retry is
// when a failed one is tried again.
func (d *Desk) Done(now cluster.Instant, j Job, ok bool) (gaveUp bool, retry time.Duration) {
	delete(d.busy, j.Alert)
	s := d.find(j.Alarm.Code, j.Alarm.Object)
	if s == nil || s.calls[j.Alert] == nil {
		return false, 0
	}
	c, a := s.calls[j.Alert], d.alert(j.Alert)
	c.running = false
	switch {
	case a == nil: // it was removed meanwhile
		delete(s.calls, j.Alert)
		return false, 0
	case ok:
		d.inherited = slices.DeleteFunc(d.inherited, func(old Sent) bool { return old.Alert == j.Alert && old.Code == s.Code && old.Object == s.Object })
		*c = call{told: rank(j.Alarm.Severity), at: now, quiet: now.Add(gap), incident: j.Incident}
		if j.State == Over {
			c.told = 0
		}
		return false, 0
	}
	if c.tries++; c.tries < maxTries {
		retry = min(retryFirst<<(c.tries-1), retryMax)
		c.retry = now.Add(retry)
		return false, retry
	}
	rest := giveUpFor
	if a.spec.Repeat > 0 {
		rest = a.spec.Repeat
	}
	c.tries, c.retry = 0, now.Add(rest)
	if j.State == Over {
		c.told = 0
	}
	return true, 0
}

func (d *Desk) alert(id string) *alert {
	for i := range d.alerts {
		if d.alerts[i].id() == id {
			return &d.alerts[i]
		}
	}
	return nil
}

func (d *Desk) find(code, object string) *standing {
	return d.known[[2]string{code, object}]
}

// owed says that somebody was told of the alarm, or is just being told.
func (s *standing) owed() bool {
	for _, c := range s.calls {
		if c.told > 0 || c.running {
			return true
		}
	}
	return false
}

// forget drops the alarms that are over, of which nobody needs to be told so, and which would find no alert closed to
// them if they came again.
func (d *Desk) forget(now cluster.Instant) {
	d.alarms = slices.DeleteFunc(d.alarms, func(s *standing) bool {
		for _, c := range s.calls {
			if max(c.quiet, c.retry) > now {
				return false
			}
		}
		out := s.over && !s.owed()
		if out {
			delete(d.known, [2]string{s.Code, s.Object})
		}
		return out
	})
}

func (s *standing) stands() bool { return s != nil && !s.over }
