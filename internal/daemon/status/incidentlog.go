package status

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// maxQueued bounds the moves that wait for the next status: a grant and its result for each service, several times over.
const maxQueued = 8 * cluster.MaxServices

// IncidentsConfig is what the incidents need of their node.
type IncidentsConfig struct {
	Dir, Self string
	Log       *slog.Logger
	Alarms    func() []notify.Standing
	State     func() *state.State
	Clear     func(code, object string)
	History   func() incident.History // optional
}

// AcksOf returns the acknowledgments in the log.
func AcksOf(st *state.State) (out []incident.Ack) {
	for _, k := range st.Acks {
		out = append(out, incident.Ack{Code: k.Code, Object: k.Object, Who: k.Who, At: time.UnixMilli(k.At)})
	}
	return out
}

// Incidents keeps this node's record of incidents, in memory and in the state directory. Nothing is decided by it.
type Incidents struct {
	cfg     IncidentsConfig
	path    string
	started time.Time

	queueMu sync.Mutex // the loop takes only this lock, which is never held for long
	queue   []func(*incident.Tracker)

	mu        sync.Mutex
	tracker   *incident.Tracker
	lastEvent uint64 // the tracker has the operations up to this event

	saving sync.Mutex
}

// OpenIncidents reads what the previous run has saved.
func OpenIncidents(cfg IncidentsConfig) *Incidents {
	in := &Incidents{cfg: cfg, started: time.Now(), path: filepath.Join(cfg.Dir, "incidents.json")}
	saved, readErr := os.ReadFile(in.path)
	var err error
	if in.tracker, err = incident.NewTracker(cfg.Self, saved); err != nil || readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
		kept, keepErr := smallfile.KeepDamaged(in.path)
		cfg.Log.Warn("cannot read the incident history; starting a new one", "file", in.path, "renamed_to", kept, "err", errors.Join(readErr, err, keepErr))
	}
	return in
}

// Moved queues a move. It may be called on the loop.
func (in *Incidents) Moved(m incident.Move) {
	now := time.Now()
	in.enqueue(func(t *incident.Tracker) { t.Moved(m, now) })
}

// Restarted queues a restart in place. It may be called on the loop.
func (in *Incidents) Restarted(r incident.Restart) {
	now := time.Now()
	in.enqueue(func(t *incident.Tracker) { t.Restarted(r, now) })
}

// Joined queues the admission of a member, unless the log is replaying it. It may be called on the loop.
func (in *Incidents) Joined(st *state.State, cmd *state.Command) {
	m := st.MemberByID(cmd.Join.ID)
	if m == nil || cmd.At < in.started.UnixMilli() {
		return
	}
	var nodes []string
	for i := range st.Members {
		if n := &st.Members[i]; !n.Removed && n.Role == cluster.RoleNode {
			nodes = append(nodes, n.Name)
		}
	}
	name, id, run, isNode, now := m.Name, m.ID.String(), uint64(cmd.Join.Inc), m.Role == cluster.RoleNode, time.Now()
	in.enqueue(func(t *incident.Tracker) {
		if isNode { // the next status may come too late
			t.NoteRun(id, run)
		}
		t.Joined(name, nodes, in.started, now)
	})
}

// Ready queues the result of a move. It may be called on the loop.
func (in *Incidents) Ready(decision string, after time.Duration) {
	now := time.Now()
	in.enqueue(func(t *incident.Tracker) { t.Ready(decision, after, now) })
}

func (in *Incidents) enqueue(f func(*incident.Tracker)) {
	in.queueMu.Lock()
	defer in.queueMu.Unlock()
	if len(in.queue) < maxQueued {
		in.queue = append(in.queue, f)
	}
}

// With runs f on the tracker, which has all queued moves by then. f must not block.
func (in *Incidents) With(f func(*incident.Tracker)) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.drain()
	f(in.tracker)
}

func (in *Incidents) drain() {
	in.queueMu.Lock()
	queue := in.queue
	in.queue = nil
	in.queueMu.Unlock()
	for _, f := range queue {
		f(in.tracker)
	}
}

// assign attaches the active alarms to their incidents, and returns them. It requires in.mu.
func (in *Incidents) assign(acks []incident.Ack) (alarms []incident.Alarm) {
	for _, a := range in.cfg.Alarms() {
		alarms = append(alarms, incident.Alarm{Alarm: a.Alarm.Alarm, Since: a.Since, Listed: a.Listed})
	}
	in.drain() // a move is queued before its alarm is raised
	in.tracker.Assign(alarms, acks, time.Now())
	all := len(alarms)
	alarms = slices.DeleteFunc(alarms, func(a incident.Alarm) bool { // only an acknowledgment ends this alarm
		_, ackedBy := in.tracker.Lookup(incident.Key{Code: a.Code, Object: a.Object})
		reviewed := a.Code == alarm.FailedOver.Code && ackedBy != ""
		if reviewed {
			in.cfg.Clear(a.Code, a.Object)
		}
		return reviewed
	})
	if len(alarms) < all {
		in.tracker.Assign(alarms, acks, time.Now())
	}
	return alarms
}

// Describe observes a status, and adds this node's incidents to it and to this node's alarms.
func (in *Incidents) Describe(st *api.Status, runs map[string]uint64) {
	log := in.cfg.State()
	acks := AcksOf(log)
	in.With(func(t *incident.Tracker) {
		if in.cfg.History != nil {
			t.History = in.cfg.History()
		}
		t.Operated(operationsAfter(log, in.lastEvent, st.At.Time), st.At.Time)
		in.lastEvent = max(in.lastEvent, log.LastEvent)
		t.MarkOutages(st)
		t.Observe(st, runs)
		active := map[incident.Key]bool{}
		for _, a := range in.assign(acks) {
			active[incident.Key{Code: a.Code, Object: a.Object}] = true
		}
		st.Incidents = t.Current(time.Now())
		st.Alarms = slices.DeleteFunc(st.Alarms, func(a api.Alarm) bool {
			return a.Member == in.cfg.Self && !active[incident.Key{Code: a.Code, Object: a.Object}]
		})
		for i := range st.Alarms {
			if a := &st.Alarms[i]; a.Member == in.cfg.Self {
				id, ackedBy := t.Lookup(incident.Key{Code: a.Code, Object: a.Object})
				if a.Incident = id; a.AckedBy == "" {
					a.AckedBy = ackedBy
				}
			}
		}
	})
}

// Review turns the changes of the alarms into events. It returns the active alarms, and how they are to be sent.
func (in *Incidents) Review() (seen []incident.Key, notices []incident.Notice) {
	acks := AcksOf(in.cfg.State())
	in.With(func(t *incident.Tracker) {
		alarms := in.assign(acks)
		for _, a := range alarms {
			seen = append(seen, incident.Key{Code: a.Code, Object: a.Object})
		}
		t.LogAlarms(alarms, time.Now())
		notices = t.Notices(time.Now())
	})
	return seen, notices
}

// Save writes the history if it has changed.
func (in *Incidents) Save() (err error) {
	in.saving.Lock()
	defer in.saving.Unlock()
	var content []byte
	in.With(func(t *incident.Tracker) { content, err = t.Save() })
	if content != nil {
		err = smallfile.ReplaceSoon(in.path, content, 0o600)
	}
	if err != nil {
		in.With((*incident.Tracker).SaveFailed)
		return fmt.Errorf("cannot save the incident history: %w", err)
	}
	return nil
}
