package node

import (
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/status"
)

func (n *Node) openIncidents() *status.Incidents {
	n.loadSentAlerts()
	in := status.OpenIncidents(status.IncidentsConfig{Dir: n.dir.Path, Self: n.dir.Identity.Name, Log: n.log, Alarms: n.standing, Clear: n.end,
		State: func() *state.State { return n.m.Snapshot().State() }, History: func() incident.History { return n.operator.History }})
	in.With(func(t *incident.Tracker) { t.PastMoves = n.pastMoves })
	return in
}

// pastMoves implements incident.PastMoves.
func (n *Node) pastMoves(service string, since time.Time) (moves []incident.PastMove, complete bool) {
	st := n.m.Snapshot().State()
	for i := range st.Decisions {
		if d := &st.Decisions[i]; d.Service == service && d.At >= since.UnixMilli() && (d.EpochTo > d.EpochFrom || reasonOf(d) == incident.SiteLost) {
			m := moveOf(st, d, state.Outcome{Decision: d.ID, Epoch: d.EpochTo})
			m.Forced = d.Kind == "force"
			moves = append(moves, incident.PastMove{Move: m, At: time.UnixMilli(d.At), Ready: d.ReadyMs > 0})
		}
	}
	return moves, len(st.Decisions) == 0 || st.Decisions[0].ID == 1 || st.Decisions[0].At < since.UnixMilli()
}

// eventRestartedInPlace tells the other nodes of a restart that may have lost data.
const eventRestartedInPlace = "restarted-in-place"

// noteRestart records an incident if the restart of a failed service on this node may lose data. It does not wait for
// its own event, because events are rate-limited and need a quorum.
func (n *Node) noteRestart(spec *cluster.ServiceSpec, why string) {
	if loss, atRisk := claim.RestartLoss(spec); atRisk {
		self := n.dir.Identity.Name
		text := spec.Name + " was restarted in place on " + self + ", which may lose data: " + why
		n.incidents.Restarted(incident.Restart{Service: spec.Name, Node: self, Sentence: text, Lost: loss.String()})
		n.recordEvent(state.Event{Kind: eventRestartedInPlace, Object: spec.Name, Severity: "warn", Text: text})
	}
}

// noteRestartElsewhere takes the event of noteRestart. It runs on the loop.
func (n *Node) noteRestartElsewhere(e *state.Event) {
	st := n.m.StateNow()
	s := st.ServiceByName(e.Object)
	if s == nil || s.Lock.Holder.Node == 0 {
		return
	}
	if node := st.MemberName(s.Lock.Holder.Node); node != n.dir.Identity.Name {
		loss, _ := claim.RestartLoss(st.Compiled().Service(s.Name))
		n.incidents.Restarted(incident.Restart{Service: s.Name, Node: node, Sentence: e.Text, Lost: loss.String()})
	}
}

// noteDecision passes the moves of services to the incidents, and then the time until each was ready. It runs on the loop.
func (n *Node) noteDecision(cmd *state.Command, o state.Outcome) {
	if e := cmd.Event; e != nil && e.Kind == eventRestartedInPlace {
		n.noteRestartElsewhere(e)
	}
	n.noteServiceDecision(cmd, cmd.Decision, o)
	if cmd.Ticket == nil {
		return
	}
	for _, part := range cmd.Ticket.With {
		if s := n.m.StateNow().ServiceByName(part.Service); s != nil {
			n.noteServiceDecision(cmd, part.Decision, state.Outcome{Decision: s.SiteMove.Decision})
		}
	}
}

func (n *Node) noteServiceDecision(cmd *state.Command, d *state.Decision, o state.Outcome) {
	switch {
	case d == nil:
	case d.ID != 0:
		if d.ReadyMs > 0 {
			n.incidents.Ready(api.DecisionID(d.ID), time.Duration(d.ReadyMs)*time.Millisecond)
		}
	case cmd.Grant != nil || cmd.Force != nil || reasonOf(d) == incident.SiteLost:
		zero := time.UnixMilli(min(cmd.At, time.Now().UnixMilli()))
		if len(d.Steps) > 0 { // the last step was taken when the command was proposed
			zero = zero.Add(-time.Duration(d.Steps[len(d.Steps)-1].Us) * time.Microsecond)
		}
		m := moveOf(n.m.StateNow(), d, o)
		m.Zero, m.Forced = zero, cmd.Force != nil
		n.incidents.Moved(m)
	}
}

func moveOf(st *state.State, d *state.Decision, o state.Outcome) incident.Move {
	m := incident.Move{Service: d.Service, From: d.From, To: d.To, Reason: reasonOf(d), Decision: api.DecisionID(o.Decision), Sentence: status.SentenceOf(d), Lost: d.Lost}
	if spec := st.Compiled(); spec != nil {
		m.Lost = claim.RecordedLoss(d.Lost, spec.Service(d.Service))
	}
	m.Shutdown = d.OrderedBy == "policy" && api.IsShutdownReason(d.From, d.Reason) && d.From != d.To
	m.Requested, m.Reverts = d.OrderedBy != "policy" && d.OrderedBy != "", api.RevertedMove(d.Kind, d.Reason)
	if m.Reason != incident.SiteLost {
		m.Epoch = uint64(o.Epoch)
	}
	return m
}

func reasonOf(d *state.Decision) incident.Reason {
	switch {
	case d.Kind == "site-failover", (d.Kind == "site-switchover" || d.Kind == "site-failback") && d.Values["possible_loss_ms"] != "":
		return incident.SiteLost
	case api.RevertedMove(d.Kind, d.Reason) != "":
		return incident.RolledBack
	case !unplanned(d):
		return incident.Planned
	case d.Trigger() == state.TriggerDisplacement:
		return incident.Displaced
	case d.Kind == "switchover" && api.IsOverloadReason(d.From, d.Reason):
		return incident.NodeOverloaded
	case d.Cause() == state.CauseGaveUp || d.Cause() == "" && api.LegacyGaveUp(d.Sentence):
		return incident.ServiceFailed
	}
	return incident.NodeLost
}

// foldAlarms tells the notifier which alarms belong to incidents.
func (n *Node) foldAlarms() {
	seen, notices := n.incidents.Review()
	wake(n.recordNow)
	url := member.Ask(n.m, func(c *decide.Core) string {
		if spec := c.State().Compiled(); spec != nil {
			return spec.ConsoleURL
		}
		return ""
	})
	folds := make([]notify.Fold, len(notices))
	for i, x := range notices {
		folds[i] = notify.Fold{Incident: x.Incident.ID, URL: api.IncidentLink(url, n.dir.Identity.Cluster, x.Incident.ID), Alarms: notifyKeys(x.Alarms), Acked: x.Incident.AckedBy != "",
			Wait: x.Wait, Lead: notify.Key(x.Lead), Text: x.Text, Remedy: x.Remedy, Also: notifyKeys(x.Also)}
		for _, a := range x.Incident.Alarms {
			folds[i].Counts = append(folds[i].Counts, notify.Count{Code: a.Code, Count: a.Count})
		}
	}
	n.alerts.Fold(notifyKeys(seen), folds)
	n.keepSentAlerts()
}

func notifyKeys(keys []incident.Key) []notify.Key {
	out := make([]notify.Key, len(keys))
	for i, k := range keys {
		out[i] = notify.Key(k)
	}
	return out
}

// recordEvents adds the events about alarms and incidents to the cluster's log, one at a time. Without a quorum they
// wait, and each review of the alarms tries again.
func (n *Node) recordEvents(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.recordNow:
		}
		for n.recordNextEvent(ctx) {
		}
	}
}

// recordNextEvent reports whether it has disposed of an event.
func (n *Node) recordNextEvent(ctx context.Context) bool {
	var e incident.Event
	var waiting, possible bool
	n.incidents.With(func(t *incident.Tracker) { e, waiting = t.NextEvent() })
	if !waiting {
		return false
	}
	var log []incident.Event
	_ = n.m.On(func(c *decide.Core) { // fails only when the daemon exits
		_, _, _, quorum := c.Quorum()
		possible = quorum && c.Joined()
		for _, old := range c.State().Events {
			if old.Object == e.Object {
				kind, topic := incident.SplitKind(old.Kind)
				log = append(log, incident.Event{At: time.UnixMilli(old.At), Kind: kind, Object: old.Object, Topic: topic, Text: old.Text})
			}
		}
	})
	if !possible {
		return false
	}
	if !e.Duplicates(log) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		cmd := &state.Command{Who: "policy", Event: &state.Event{Kind: e.StoredKind(), Object: e.Object, Severity: e.Severity, Text: e.TextAt(time.Now())}}
		if _, err := n.m.Commit(ctx, cmd); err != nil {
			n.log.Debug("cannot record an event; will retry", "kind", e.Kind, "object", e.Object, "err", err)
			return false
		}
	}
	n.incidents.With(func(t *incident.Tracker) { t.Recorded(e) })
	return true
}
