package incident

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// History is the availability history. The status, the alarm down and incidents all take their outages from it.
type History interface {
	DownSince(service string) time.Time                           // zero: it is not known to be down
	Downtime(service string, from, until time.Time) time.Duration // 0: unknown
	ServedAgain(service string, after time.Time) time.Time        // zero: no recovery is recorded
}

// How long a service may be starting or moving, without serving clients, before it counts as down.
const (
	recoveryGrace = 10 * time.Second
	plannedGrace  = 30 * time.Second
)

// MarkOutages adds the current outages to a status, and marks the services as down whose start or move is overdue.
// Call it before Observe.
func (t *Tracker) MarkOutages(s *api.Status) {
	if t.History == nil {
		return
	}
	for i := range s.Services {
		v := &s.Services[i]
		if v.State == api.StateAway || ClientsOf(s, v) != api.ClientsDown {
			continue
		}
		since := t.History.DownSince(v.Name)
		if since.IsZero() {
			continue
		}
		v.UnservedSince = api.At(since)
		if !InTransit(v) || v.Active == "" || !v.PausedUntil.IsZero() || s.At.Before(t.dueAt(v)) {
			continue
		}
		v.Protection, s.Cluster.Protection = api.Down, api.Down
		if v.LocalProtection != "" {
			v.LocalProtection = api.Down
		}
		v.SetOutlook(api.OutlookDown, "DOWN: not ready on "+v.Active)
	}
}

// dueAt is when a service that is starting or moving should be serving again. Each new node gets the full time.
func (t *Tracker) dueAt(v *api.Service) time.Time {
	since := v.UnservedSince.Time
	planned := v.State == api.StateMoving || slices.ContainsFunc(t.operations, func(op Operation) bool {
		return op.At.Sub(since).Abs() < downAfter && slices.Contains(op.Services, v.Name)
	})
	if m := v.LastMove; m != nil && m.At.After(since.Add(-time.Second)) {
		since, planned = m.At.Time, m.Kind != "failover"
	}
	if planned {
		return since.Add(plannedGrace)
	}
	return since.Add(recoveryGrace)
}

// Overdue reports whether a service is still starting or moving, but has been unavailable for too long.
func Overdue(v *api.Service) bool {
	return (v.State == api.StateStarting || v.State == api.StateMoving) && v.Protection == api.Down && v.Active != "" && !v.UnservedSince.IsZero()
}

// measureOutages takes the length of each current outage from the history, which may revise it shortly after its end.
func (t *Tracker) measureOutages(now time.Time) {
	if t.History == nil {
		return
	}
	for name, k := range t.services {
		if o := k.latest.outageOf(name); o.isOpen() || o != nil && t.observed.Sub(o.Until) < blip {
			if o.Unknown { // it may have ended while this daemon was not running
				if at := t.History.ServedAgain(name, o.Since); !at.IsZero() && at.Before(cmp.Or(o.Until, now)) {
					o.Until, o.Clients, t.changed = at, api.ClientsServed, true
				}
			}
			if k.latest.Blackout { // the history has only the end of the outage
				continue
			}
			recorded := t.History.Downtime(name, o.Began, cmp.Or(o.Until, now))
			o.Recorded, t.changed = recorded, t.changed || !o.isOpen() && recorded != o.Recorded
		}
	}
}
