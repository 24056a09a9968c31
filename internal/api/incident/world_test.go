package incident

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

var start = time.Date(2030, 3, 14, 3, 15, 0, 0, time.UTC)

// world feeds a tracker as the daemon on one node does. Nodes a and b and the witness w run the services s1, s2 and so on, on a.
type world struct {
	*testing.T
	*Tracker
	now      time.Time
	status   api.Status
	lastSeen map[string]time.Time
	runs     map[string]uint64
	alarms   []Alarm
	acks     []Ack
	sent     []message
	decision int
}

// message is what an alert of the cluster receives.
type message struct {
	Key
	Notice
}

// codes lists the codes that have been sent.
func (w *world) codes() string {
	var all []string
	for _, m := range w.sent {
		all = append(all, m.Code)
	}
	return strings.Join(all, " ")
}

func newWorld(t *testing.T, self string, n int) *world {
	w := &world{T: t, now: start, lastSeen: map[string]time.Time{}, runs: map[string]uint64{"a": 1, "b": 1, "w": 1}}
	w.Tracker, _ = NewTracker(self, nil)
	w.status = api.Status{Node: self, Source: api.SourceLive, Cluster: api.Cluster{Name: "shop", Protection: api.Protected, Quorum: true, Votes: api.Votes{Heard: 3, Total: 3, Needed: 2}}}
	for _, name := range []string{"a", "b", "w"} {
		w.status.Members = append(w.status.Members, api.Member{Name: name, NodeID: name, Role: map[bool]string{true: "witness", false: "node"}[name == "w"], State: api.MemberUp, Vote: true, Version: "1"})
	}
	for i := range n {
		w.status.Services = append(w.status.Services, api.Service{Name: fmt.Sprint("s", i+1), State: api.StateActive, Protection: api.Protected, Outlook: api.OutlookFailover,
			Active: "a", Nodes: []string{"a", "b"}, Epoch: 1, LastMove: &api.LastMove{Kind: "start", To: "a"}})
	}
	w.pass(2 * time.Second)
	return w
}

// pass advances the time in the daemon's steps of 2 s, or in 30 steps if it is long.
func (w *world) pass(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(max(2*time.Second, d/30))
		w.status.At = api.At(w.now)
		for name, at := range w.lastSeen {
			w.status.Member(name).HeardMs = api.Ms(w.now.Sub(at))
		}
		w.Observe(&w.status, w.runs)
		w.Assign(w.alarms, w.acks, w.now)
		w.LogAlarms(w.alarms, w.now)
		for _, n := range w.Notices(w.now) {
			for _, k := range append([]Key{n.Lead}, n.Also...) {
				if !n.Wait && k != (Key{}) && !slices.ContainsFunc(w.sent, func(old message) bool { return old.Key == k }) {
					w.sent = append(w.sent, message{k, n})
				}
			}
		}
		w.status.Incidents = w.Current(w.now)
	}
}

func (w *world) lose(names ...string) {
	for _, name := range names {
		w.status.Member(name).State, w.lastSeen[name] = api.MemberSilent, w.now
		w.status.Cluster.Votes.Heard--
	}
	if cl := &w.status.Cluster; cl.Votes.Heard < 2 {
		cl.Quorum, cl.QuorumLostAt = false, api.At(w.now)
	}
	w.each(func(v *api.Service) {
		if v.Protection, v.Outlook = api.Degraded, api.OutlookDown; slices.Contains(names, v.Active) || !w.status.Cluster.Quorum {
			v.State, v.Protection, v.Active = api.StateFailed, api.Down, ""
		}
	})
}

func (w *world) regain(names ...string) {
	for _, name := range names {
		m := w.status.Member(name)
		m.State, m.HeardMs = api.MemberUp, 0
		delete(w.lastSeen, name)
		w.status.Cluster.Votes.Heard++
		w.clear(alarm.NodeSilent, name)
	}
	w.status.Cluster.Quorum = true
	w.clear(alarm.NoQuorum, "shop")
}

func (w *world) each(f func(*api.Service)) {
	for i := range w.status.Services {
		f(&w.status.Services[i])
	}
}

// move grants a service that was last served now. It is ready after the given time, or never if that is 0.
func (w *world) move(v *api.Service, why Reason, to string, ready time.Duration) {
	w.decision++
	id, from := fmt.Sprint("D-", w.decision), v.LastMove.To
	v.Epoch++
	v.State, v.Protection, v.Active, v.LastMove = api.StateFailed, api.Down, to, &api.LastMove{Kind: "failover", From: from, To: to, At: api.At(w.now)}
	w.Moved(Move{Service: v.Name, From: from, To: to, Reason: why, Decision: id, Epoch: v.Epoch, Zero: w.now, Lost: "no acknowledged writes"}, w.now)
	if why != Planned {
		w.raise(alarm.FailedOver, v.Name)
	}
	if ready > 0 {
		v.State, v.Protection = api.StateActive, api.Degraded
		w.Ready(id, ready, w.now)
	}
}

func (w *world) raise(k *alarm.Kind, object string, words ...any) {
	w.clear(k, object)
	w.alarms = append(w.alarms, Alarm{Alarm: k.Of(object, words...), Since: w.now, Listed: true})
}

func (w *world) clear(k *alarm.Kind, object string) {
	w.alarms = slices.DeleteFunc(w.alarms, func(a Alarm) bool { return a.Code == k.Code && a.Object == object })
}

// nodeDies fails all services over from a to b.
func (w *world) nodeDies() {
	w.lose("a")
	ready := 900 * time.Millisecond
	w.each(func(v *api.Service) { w.move(v, NodeLost, "b", ready); ready += time.Millisecond })
	w.pass(6 * time.Second)
	w.raise(alarm.NodeSilent, "a")
	w.pass(2 * time.Second)
}

func (w *world) ack(in *api.Incident) {
	w.acks = append(w.acks, Ack{Code: AckCode, Object: AckObject(in, w.now), Who: "alice", At: w.now})
	w.pass(2 * time.Second)
}

func (w *world) all() []api.Incident { return w.List(api.IncidentQuery{Full: true}, w.now) }

// only returns the one incident that must exist.
func (w *world) only() *api.Incident {
	w.Helper()
	all := w.all()
	if len(all) != 1 {
		w.Fatalf("%d incidents: %+v", len(all), all)
	}
	return &all[0]
}

// events drains the journal.
func (w *world) events() (out []string) {
	for e, ok := w.NextEvent(); ok; e, ok = w.NextEvent() {
		out = append(out, e.Severity+" "+e.TextAt(w.now))
		w.Recorded(e)
	}
	return out
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}
