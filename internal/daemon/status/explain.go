package status

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Explain tells why: of a decision, of a service, of an alarm, or of the newest decision of all.
func (b *Reporter) Explain(ctx context.Context, target string) (*api.Explanation, error) {
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	for _, a := range st.Alarms {
		if a.Code == target {
			return &api.Explanation{Target: target, Kind: "alarm", Sentence: a.Text, Alarm: &a, Next: []string{"hanode alarm ack " + a.Code}}, nil
		}
	}
	out := &api.Explanation{Target: memberToExplain(st, target)}
	c := b.Cluster.Detail(out.Target)
	gone := Forgotten(target, c.State())
	found := b.explain(c, st, out)
	tellAside(c.State(), out.Decision, st)
	if !found && gone != nil {
		return nil, gone
	}
	if x := inactiveAlarm(target); !found && x != nil {
		return x, nil
	}
	if !found {
		return nil, api.Errorf(api.CodeNotFound, "no service, decision or alarm is named %q; hanode status lists services and hanode events lists decisions", target)
	}
	return out, nil
}

// inactiveAlarm explains an alarm code that is not active. It returns nil for any other word.
func inactiveAlarm(code string) *api.Explanation {
	if !slices.ContainsFunc(alarm.All(), func(k *alarm.Kind) bool { return k.Code == code }) {
		return nil
	}
	return &api.Explanation{Target: code, Kind: "alarm", Sentence: "The alarm " + code + " is not active on any reachable node.", Next: []string{"hanode alarm list", "hanode events"}}
}

// whyNotServing describes a service that has an active node, or keeps changing it, and does not serve.
func whyNotServing(s *api.Service) string {
	var text string
	switch {
	case s.Outlook == api.OutlookFailsEverywhere:
		text = s.Name + " is down"
	case s.Recovering:
		text = s.Name + " is running again on " + s.Active + ", but is not yet stable after its failure"
	case s.State == api.StateFailed:
		text = s.Name + " has failed on " + s.Active // only that node knows whether its processes run
	default:
		text = s.Name + " is " + s.State
	}
	if s.Note == "" {
		return text
	}
	return text + ": " + s.Note
}

func (b *Reporter) explain(c *snapshot.Detail, st *api.Status, out *api.Explanation) bool {
	s := c.State()
	if id, ok := strings.CutPrefix(strings.ToUpper(out.Target), "D-"); ok {
		n, err := strconv.ParseUint(id, 10, 64)
		d := s.Decision(n)
		if d == nil {
			d = b.Moves.ByID(n)
		}
		if err != nil || d == nil {
			return false
		}
		out.Kind, out.Sentence, out.Decision = "decision", SentenceOf(d), b.decision(s, d)
		return true
	}
	if out.Target == "" {
		if len(s.Decisions) == 0 {
			out.Kind, out.Sentence = "cluster", "no decisions have been recorded yet"
			return true
		}
		d := &s.Decisions[len(s.Decisions)-1]
		out.Kind, out.Sentence, out.Decision = "decision", SentenceOf(d), b.decision(s, d)
		return true
	}
	svc := s.ServiceByName(out.Target)
	if svc == nil {
		return false
	}
	out.Kind = "service"
	out.Service = st.Service(svc.Name)
	look, _ := c.Look(svc.No)
	d, later := telling(s, svc, b.Moves.Last(s, svc))
	if move, start, current := siteMoveOf(s, svc.Name); current && start != nil && d != nil && d.ID == start.ID {
		d, later = move, append(later, api.DecisionID(start.ID))
	}
	switch {
	case out.Service != nil && out.Service.Protection == api.ProtectionUnknown:
		out.Sentence, d = out.Service.Note, nil
	case svc.Lock.Ticket.Elsewhere() && d != nil && isSiteMove(d.Kind) && d.To == svc.Lock.Ticket.Other && d.Outcome == "done":
		out.Sentence = SentenceOf(d)
	case svc.Lock.Ticket.Elsewhere():
		out.Sentence, d = whyAway(s, svc), nil
	case out.Service != nil && out.Service.State != api.StateActive && (out.Service.Active != "" || out.Service.Outlook == api.OutlookFailsEverywhere):
		out.Sentence = whyNotServing(out.Service)
	case out.Service != nil && out.Service.State == api.StateFailed && !st.Cluster.Quorum && out.Service.Note != "":
		out.Sentence = out.Service.Note
	case out.Service != nil && out.Service.State != api.StateActive && look.Verdict != "":
		out.Sentence = look.Verdict
	case d != nil:
		out.Sentence = SentenceOf(d)
	case svc.LastMove != 0:
		out.Sentence = fmt.Sprintf("%s was last moved by decision D-%d, which is no longer in the history", svc.Name, svc.LastMove)
	default:
		out.Sentence = svc.Name + " has not been started yet"
	}
	if out.Service != nil && out.Service.State == api.StateActive && out.Service.Protection != api.Protected {
		out.Now = whyDegraded(st, out.Service)
		if r := out.Service.ProtectionReasons; slices.Contains(r, api.ReasonStartFailed) || slices.Contains(r, api.ReasonCheckPaused) {
			out.Now += ". " + out.Service.Note
		}
		if r := out.Service.Remote; r != nil && r.State != api.RemoteInSync {
			out.Now += ". " + strings.TrimSuffix(r.Text, ".")
		}
	}
	if out.Service != nil && out.Service.Remedy != nil {
		out.Now = out.Service.Remedy.Sentence()
		if out.Service.Active == "" && out.Service.Protection == api.Down {
			out.Now = "No reachable node is serving " + svc.Name + ". " + out.Now
		}
	}
	if d != nil {
		out.Decision = b.decision(s, d)
		out.Decision.Related = later
	}
	out.Next = []string{"hanode status", "hanode events"}
	return true
}

// moreLater bounds the later decisions that are named beside the one that is told.
const moreLater = 5

// telling is the decision that says why a service is where it is: its last move, to which status refers, or a newer order about it. later are the newest of those
// that followed by themselves, as its copies came and went.
func telling(s *state.State, svc *state.Service, last *state.Decision) (d *state.Decision, later []string) {
	d = last
	var newest *state.Decision
	for i := len(s.Decisions) - 1; i >= 0; i-- {
		switch x := &s.Decisions[i]; {
		case x.Service != svc.Name || d != nil && x.ID <= d.ID:
		case isAboutCopies(x.Kind), x.Kind == state.KindStartTest:
			if newest == nil {
				newest = x
			}
			if len(later) < moreLater {
				later = append(later, api.DecisionID(x.ID))
			}
		default:
			return x, later
		}
	}
	if d == nil && newest != nil {
		return newest, later[1:]
	}
	return d, later
}

// isAboutCopies says that a kind of decision follows by itself as copies come and go.
func isAboutCopies(kind string) bool {
	return kind == "witness" || kind == "degrade" || kind == "in-sync" || strings.HasPrefix(kind, "volume-")
}

// whyDegraded says why a service that is served would not survive the loss of its active: what keeps each of the others.
func whyDegraded(st *api.Status, s *api.Service) string {
	text := fmt.Sprintf("%s is active on %s. If that node fails: %s", s.Name, s.Active, s.IfActiveFails)
	if slices.Contains(s.ProtectionReasons, api.ReasonDiskFull) {
		text = "Writes are failing because a volume is full. " + text
	}
	if s.Replication != nil && s.Replication.Blocked {
		text = "Commits are blocked, because mode strict needs a standby. " + text
	}
	var why []string
	for _, m := range st.Members {
		up := slices.ContainsFunc(m.Links, func(l api.Link) bool { return l.State == "up" })
		switch {
		case m.Name == s.Active || m.Role == "node" && !slices.Contains(s.Nodes, m.Name):
		case m.State == api.MemberSilent:
			why = append(why, m.Name+" is unreachable")
		case m.Name != st.Node && !up:
			why = append(why, m.Name+" is up but not reachable from "+st.Node)
		case m.State != api.MemberUp:
			why = append(why, m.Name+" is "+m.State)
		case m.Name != s.Standby || s.StandbyState == "ready" || s.StandbyState == "in-sync":
		case s.HasAsyncStandby():
			why = append(why, m.Name+" replicates asynchronously")
		case s.StandbyState == "resync" || s.StandbyState == "behind":
			why = append(why, m.Name+" is catching up")
		default:
			why = append(why, m.Name+" is not ready")
		}
	}
	if len(why) == 0 {
		return text
	}
	return text + " (" + strings.Join(why, ", ") + ")"
}

// countsFrom says what the zero of a decision's time line is: see decide.zero.
func countsFrom(d *state.Decision) string {
	switch {
	case slices.ContainsFunc(d.Steps, func(s state.Step) bool { return momentKind(s) == api.MomentHeard }):
		return "after " + d.From + " was last seen"
	case d.Trigger() == state.TriggerDisplacement:
		return "after it was displaced"
	case d.Kind == "failover" && d.OrderedBy == "policy" && gaveUp(d): // a hung service has stopped serving earlier
		return "after " + d.From + " detected the failure"
	case (d.Kind == "failover" || d.Kind == "return") && d.From != api.NoMember && d.OrderedBy == "policy":
		return "after " + d.From + " last served"
	}
	return "after the request"
}

// decision is a decision as the contract shows it.
func (b *Reporter) decision(s *state.State, d *state.Decision) *api.Decision {
	out := &api.Decision{ID: api.DecisionID(d.ID), At: api.Stamp(d.At), Service: d.Service, Kind: d.Kind, From: d.From, To: d.To, EpochFrom: uint64(d.EpochFrom), EpochTo: uint64(d.EpochTo),
		OrderedBy: d.OrderedBy, Reason: d.Reason, Sentence: SentenceOf(d), Lost: d.Lost, Log: d.Index, LeaseMs: api.Ms(d.Lease())}
	out.Rollback = isRollback(d)
	if d.Lost != "" {
		out.Lost = claim.RecordedLoss(d.Lost, b.specs.at(s, d.At).Service(d.Service))
	}
	if ms, err := strconv.ParseInt(d.Values["possible_loss_ms"], 10, 64); err == nil {
		out.PossibleLossMs = api.MillisOr(ms)
	}
	out.Zero = countsFrom(d)
	for _, st := range timeline(d) {
		out.TimeLine = append(out.TimeLine, api.Moment{Kind: momentKind(st), OffsetMs: api.Ms(time.Duration(st.Us) * time.Microsecond), What: st.What, Who: []string{st.Who}, Note: st.Detail})
	}
	names := map[string]bool{}
	for _, row := range d.Seen {
		for n := range row.Answers {
			names[n] = true
		}
	}
	for n := range names {
		out.Known.Members = append(out.Known.Members, n)
	}
	sort.Strings(out.Known.Members)
	for _, row := range d.Seen {
		r := api.KnownRow{What: row.What}
		for _, n := range out.Known.Members {
			v := row.Answers[n]
			if v == "" {
				v = "-"
			}
			r.Values = append(r.Values, v)
		}
		out.Known.Rows = append(out.Known.Rows, r)
	}
	for _, w := range d.WhyNot {
		out.WhyNot = append(out.WhyNot, api.WhyNot{Question: "Why not another node?", Answer: w})
	}
	if d.Policy != "" && !gaveUp(d) { // nobody waits for heartbeats or for a lease that the active node has released
		out.WhyNot = append(out.WhyNot, api.WhyNot{Question: "Why this timing?", Answer: d.Policy})
	}
	if d.Outcome == "failed" || d.Outcome == "restored" {
		out.Failed = d.Outcome
	}
	return out
}

// tellAside adds to a decision what was set aside after it, as the nodes say now.
func tellAside(s *state.State, d *api.Decision, st *api.Status) {
	if d == nil {
		return
	}
	sv := st.Service(d.Service)
	if sv == nil {
		return
	}
	var n int64
	var node string
	var label claim.Label
	for _, v := range sv.Volumes {
		for _, x := range v.SetAside {
			if m := leftBehind(s, d.Service, x.Member, cluster.Epoch(x.Epoch)); m != nil && api.DecisionID(m.ID) == d.ID {
				if n == 0 {
					label = x.Claim()
				}
				node, n, label = x.Member, n+x.Operations, label.And(x.Claim())
			}
		}
	}
	if n > 0 {
		d.SetAside = fmt.Sprintf("on %s: %s, %s", node, api.Counted(n, "operation"), label)
	}
}

// SentenceOf describes a decision. The log records a rollback as an ordinary switchover.
func SentenceOf(d *state.Decision) string {
	if isRollback(d) {
		return fmt.Sprintf("%s took over from %s because the %s failed and was rolled back", d.To, d.From, api.RevertedMove(d.Kind, d.Reason))
	}
	return d.Sentence
}

func isRollback(d *state.Decision) bool {
	return api.RevertedMove(d.Kind, d.Reason) != "" && d.EpochTo != d.EpochFrom
}
