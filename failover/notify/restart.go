package notify

import (
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
)

// Sent is an alarm that an alert has received, and whose end it has not. The daemon saves these for its next run.
type Sent struct {
	Alert, Code, Object, Severity, Text string
	Since                               time.Time
}

// Sent returns the alarms that receivers consider active.
func (n *Notifier) Sent() []Sent {
	n.mu.Lock()
	defer n.mu.Unlock()
	out := slices.Clone(n.desk.inherited)
	for _, s := range n.desk.alarms {
		for _, id := range slices.Sorted(maps.Keys(s.calls)) {
			if c := s.calls[id]; c.told > 0 || c.running {
				out = append(out, Sent{id, s.Code, s.Object, s.Severity, s.Text, s.Since})
			}
		}
	}
	return out
}

// Inherit takes what Sent returned in the previous run.
func (n *Notifier) Inherit(sent []Sent) { n.with(func() { n.desk.inherited = sent }) }

// ResolveInherited reports the inherited alarms as over, now or when they clear. Call it after SetSpec, once the daemon
// has had time to raise them again.
func (n *Notifier) ResolveInherited() { n.with(func() { n.desk.resolveInherited(n.cfg.Now()) }) }

func (d *Desk) resolveInherited(now cluster.Instant) {
	for _, old := range d.inherited {
		if d.alert(old.Alert) == nil {
			continue
		}
		if d.find(old.Code, old.Object) == nil {
			d.Raise(Alarm{Alarm: alarm.Alarm{Code: old.Code, Object: old.Object, Severity: old.Severity, Text: old.Text}, Since: old.Since})
			d.Clear(old.Code, old.Object)
		}
		if s := d.find(old.Code, old.Object); s != nil && s.calls[old.Alert] == nil {
			s.calls[old.Alert] = &call{told: rank(old.Severity), at: now}
		}
	}
	d.inherited = nil
}
