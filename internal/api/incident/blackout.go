package incident

import (
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// blackout is the evidence that all nodes were down at once, which none of them could record at the time.
type blackout struct {
	enabled     []string // the services that are to run at this site; saved, unless the daemon stops gracefully
	stopping    bool
	interrupted []string             // enabled, as the previous run left it
	joined      map[string]time.Time // the members that were admitted after this daemon started
}

// Stopping notes that the daemon is shutting down gracefully.
func (t *Tracker) Stopping() { t.stopping, t.enabled, t.changed = true, nil, true }

func (t *Tracker) noteEnabled(s *api.Status) {
	var names []string
	for i := range s.Services {
		if v := &s.Services[i]; v.State != api.StateAway && ClientsOf(s, v) != api.ClientsNone {
			names = append(names, v.Name)
		}
	}
	if !t.stopping && !slices.Equal(names, t.enabled) {
		t.enabled, t.changed = names, true
	}
}

// NoteRun takes a new run of a node's daemon. If an earlier run was up together with this daemon, the nodes were not all down at once.
func (t *Tracker) NoteRun(nodeID string, run uint64) {
	if before := t.runs[nodeID]; before != 0 && before != run {
		t.interrupted = nil
	}
}

// Joined takes a member that was admitted after this daemon started. Once that is true of all nodes, and this daemon
// had not been shut down, it records an incident for the services whose outage is not part of another.
func (t *Tracker) Joined(member string, nodes []string, started, now time.Time) {
	t.joined[member] = now
	if slices.ContainsFunc(nodes, func(n string) bool { return t.joined[n].IsZero() }) || now.Sub(t.joined[t.self]) > startGrace {
		return
	}
	names := slices.DeleteFunc(t.interrupted, func(name string) bool {
		r := t.service(name).latest
		o := r.outageOf(name)
		return o != nil && r.Confirmed && (o.isOpen() || o.Until.After(started))
	})
	if t.interrupted = nil; len(names) == 0 {
		return
	}
	r := t.persisting(api.CauseQuorum, t.self)
	if r == nil {
		r = t.open(api.CauseQuorum, t.self, t.self, started, now)
	}
	r.Blackout = true
	for _, name := range names {
		if other := t.service(name).latest; other != r && other.outageOf(name).isOpen() {
			other.forget(name)
		}
		t.affect(r, name, "", started, now).Unknown = true
	}
	t.confirm(r, now)
}
