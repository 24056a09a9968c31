package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// notServed is the outlook of a service that is down although no node that could serve it is missing.
const notServed = "DOWN: no active node"

// ServiceStatus tells of one service what the log and the beats say.
func ServiceStatus(c *snapshot.Detail, view *plan.View, s *state.Service) api.Service {
	look, _ := c.Look(s.No)
	out := api.Service{Name: s.Name, Epoch: uint64(s.Lock.Epoch), Since: api.Stamp(s.Since)}
	f, o := look.Facts, look.Outlook
	if f == nil || f.Spec == nil {
		return out
	}
	out.Run, out.Nodes = f.Spec.Run, f.Spec.Nodes
	out.Group, out.GroupMembers = f.Spec.Group, cluster.NamesOf(c.State().Compiled().Members(f.Spec.Group))
	if f.Spec.Run == "everywhere" {
		serviceEverywhere(c, view, s, f, &out)
		return out
	}
	h := s.Lock.Holder
	holder := view.Member(h.Node)
	rep := f.Reports[h.Node]
	alive := look.Active != 0
	out.State = serviceState(s, look, alive)
	unconfirmed := s.Stopped && !f.Released && admit.MayRunAlone(c.Snapshot, s)
	if unconfirmed {
		out.State = api.StateStopping
	}
	switch {
	case !alive || out.State != api.StateActive:
	case rep.Unhealthy:
		out.State = api.StateFailed // the lease is held, and nobody serves
	case !rep.Ready, !rep.Serving:
		out.State = api.StateStarting // its checks have not succeeded yet, or it has not spoken since it was given the service
	}
	if alive {
		out.Active = c.State().MemberName(h.Node)
		if h.Node == c.Self() && look.Phase == lease.Serving {
			out.LeaseRemainingMs = api.Ms(look.Deadline.Sub(c.Now()))
		}
	}
	if m := view.PinnedStandby(f); m != nil && alive && !mayBeLeftBehind(c.Snapshot, s, m.No) {
		o.Standby = m.No
	}
	if o.Standby != 0 {
		out.Standby, out.StandbyState = c.State().MemberName(o.Standby), "ready"
		if !f.Reports[o.Standby].Ready {
			out.StandbyState = "down"
		}
	}
	if o.Unable != 0 && f.Spec.Hot() {
		out.Standby, out.StandbyState = c.State().MemberName(o.Unable), "down"
	}
	out.SetOutlook(api.Outlook(o.Fate), o.Text)
	out.ProtectionReasons = o.Reasons
	_, total, _, quorum := c.Quorum()
	isolated := !alive && !quorum && out.State != api.StateHeld && out.State != api.StateStopped && missing(c.Snapshot) != ""
	spareVote := hasSpareVote(c, view, h.Node)
	verified := isVerified(f, o.Standby)
	proven := claim.ActiveStandby{SpareVote: claim.Current(spareVote), Automatic: claim.Current(o.Protected), StandbyVerified: claim.Current(verified),
		ActiveReady: readiness(view, f, h.Node), StandbyReady: readiness(view, f, o.Standby)}.Protection(view.Timing.Kick)
	out.Protection = api.Degraded
	withoutData := out.State == api.StateStopped && s.Lock.Data && s.AwaitsFirstStart() && s.Lock.Forced == 0
	switch {
	case withoutData:
		out.SetOutlook(api.OutlookNone, "-")
	case out.State == api.StateStopped:
		out.Protection, out.ProtectionReasons = claim.Stopped(claim.Current(s.Stopped)).String(), nil
		out.SetOutlook(api.OutlookNone, "-")
	case isolated:
		out.Protection = api.Down
		out.SetOutlook(api.OutlookDown, "DOWN here: no quorum")
	case !alive:
		out.Protection = api.Down
		// The outlook assumes that the last active is lost. If it is up, or there is none, nobody has to return.
		if (holder == nil || !view.Silent(h.Node)) && out.State != api.StateHeld && look.Awaits == "" && s.Lock.Epoch > 0 {
			out.SetOutlook(api.OutlookDown, notServed)
		}
	case out.State == api.StateFailed:
		out.Protection = api.Down
		out.SetOutlook(api.OutlookDown, "DOWN: failed on "+out.Active)
	case total < 3:
		out.ProtectionReasons = slices.DeleteFunc(out.ProtectionReasons, func(r string) bool { return r == api.ReasonNoSpareVote || r == api.ReasonOneVote })
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonOneVote)
	case o.Protected && !spareVote: // a failover would work, but the active node depends on another member for its quorum
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonNoSpareVote)
	case out.State == api.StateActive && o.Protected && !verified:
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonVerifyPending)
	case out.State == api.StateActive && proven.Holds():
		out.Protection = proven.String()
	case out.Note == "":
		out.Note = lostHeartbeats(view, h.Node, o.Standby)
	}
	if out.Protection == api.Degraded && len(out.ProtectionReasons) == 0 && !o.Protected { // of a protected one that is not ready, the state and the note tell why
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonNoStandby)
	}
	if out.State == api.StateStopping {
		out.SetOutlook(api.OutlookNone, "-")
	}
	flapping, down := service.Flaps(c.State(), s, f.Since, rep.Ready && rep.Serving, gaveUp)
	// One that has gone as often as it may stays: its node speaks of it.
	if down = down && !view.Spent(f) && out.State != api.StateHeld && out.State != api.StateStopping; down {
		out.State, out.Protection = api.StateFailed, api.Down
		out.SetOutlook(api.OutlookFailsEverywhere, "DOWN: fails on every node")
	}
	addOperatorState(&out, s, c.Wall())
	later(&out, s, c.Wall().UnixMilli())
	addJobs(&out, c.State(), s, c.Wall())
	for _, v := range f.Spec.VIPs {
		id := api.Identity{Address: v.Prefix.String(), Interface: v.Interface, State: map[bool]string{true: "announced", false: "absent"}[alive]}
		if mac := s.MACOf(&v); !mac.IsZero() {
			id.MAC = mac.String()
		}
		out.Identity = append(out.Identity, id)
	}
	switch {
	case withoutData:
		out.Note = "the service was restored from a backup, which contains none of its data. Run hanode service start " + s.Name + ", which says how to provide any missing files"
	case unconfirmed:
		out.Note = c.State().MemberName(h.Node) + " is unreachable and may still be running the service, which is pinned to it"
	case down:
		out.Note = flapping.String()
	case out.State == api.StateFailed && alive: // its node knows why
	case isolated:
		out.Note = withoutQuorumText(view, f, s.Lock.Sticky && c.Joined())
	case out.State == api.StateStarting && alive && h.Node != c.Self() && !c.Alive(h.Node):
		out.Note = unknownOn(out.Active)
	case out.State == api.StateStarting && alive:
		out.Note = "the service is not ready on " + out.Active + " yet"
	case (out.State == api.StateMoving || out.State == api.StateStopping) && alive:
		out.Note = "the service has not stopped on " + out.Active + " yet"
	case out.State == api.StateFailed && quorum && f.Released && f.Kind == "stop" && view.Decide(f).Move: // the verdict may be from before the command
		out.Note = "the service is about to be started"
	case out.State != api.StateActive:
		out.Note = look.Verdict
	case look.FenceNote != "":
		out.Note = look.FenceNote
	case o.Spent:
		out.Note = spentText(s, c.State().Compiled(), view.RetryAfter(f))
	case out.StandbyState == "down" && o.Protected:
		out.Note = "the standby on " + out.Standby + " is not ready, so a failover would have to wait for it to start"
	}
	if look.Proposal != "" && quorum && !look.Moving {
		out.Note = strings.TrimPrefix(strings.TrimSuffix(out.Note, ".")+". "+look.Proposal, ". ")
	}
	if nodes := view.FenceDoubts(f); nodes != "" && out.State != api.StateStopped && out.Protection != api.Down {
		out.Protection, out.ProtectionReasons = api.Degraded, append(out.ProtectionReasons, api.ReasonFenceUnverified)
		if out.State == api.StateActive {
			out.Note = cmp.Or(out.Note, "Fencing is not verified on "+nodes+". See the alarms for the cause and the remedy.")
		}
	}
	addStandbyDoubts(&out, c.State(), c.Wall())
	return out
}

// unknownOn describes a service on a node that only other members can reach.
func unknownOn(node string) string {
	return fmt.Sprintf("this node cannot reach %[1]s, so its state is unknown here (run hanode status on %[1]s)", node)
}

// withoutQuorumText says what a node without a quorum knows of a service that no reachable node is running.
func withoutQuorumText(view *plan.View, f *plan.Service, pinned bool) string {
	if h := view.Member(f.Lock.Holder.Node); pinned && h != nil && view.Silent(h.No) {
		return fmt.Sprintf("the service is pinned to %[1]s, and may still be running there. It does not fail over when the quorum returns, so bring back %[1]s", h.Name)
	}
	var unreachable []string
	for _, m := range view.Members {
		if m.No != view.Self && view.Silent(m.No) && slices.Contains(f.Spec.Nodes, m.Name) {
			unreachable = append(unreachable, m.Name)
		}
	}
	const text = "this node has no quorum and cannot start the service"
	if pinned && f.Lock.Holder.Node == view.Self && f.Released && f.Why != "" {
		return text + " again. It was stopped here because " + f.Why
	}
	if len(unreachable) == 0 {
		return text
	}
	return text + ". It may be running on " + strings.Join(unreachable, " or ") + ", so run hanode status there"
}

// spentText says of a service that has failed over as often as it may what that means, and when it ends.
func spentText(s *state.Service, spec *cluster.Spec, retry time.Duration) string {
	until := ""
	if n := len(s.Moves) - spec.MaxFailovers; n >= 0 && n < len(s.Moves) {
		until = " The limit resets automatically at " + time.UnixMilli(s.Moves[n]).Add(spec.FailoversWithin).Format("15:04:05 MST") + "."
	}
	return fmt.Sprintf("Failover limit reached (%d within %s). If the program fails, it is restarted in place for up to %s before it fails over.%s To reset it now, run hanode service clear %s",
		spec.MaxFailovers, human.Duration(spec.FailoversWithin), human.Duration(retry), until, s.Name)
}

func serviceState(s *state.Service, look decide.Look, alive bool) string {
	switch {
	case s.Stopped && alive:
		return api.StateStopping
	case s.Stopped:
		return api.StateStopped
	case s.Lock.Held && !alive:
		return api.StateHeld
	case look.Moving:
		return api.StateMoving
	case alive:
		return api.StateActive
	case s.Lock.Epoch == 0, slices.ContainsFunc(look.Facts.Siblings, func(o plan.Sibling) bool { return o.First && !o.Ready && !o.Stopped }):
		return api.StateStarting
	}
	return api.StateFailed
}

func addOperatorState(out *api.Service, s *state.Service, now time.Time) {
	switch {
	case s.Lock.Held:
		out.Operator = &api.OperatorState{State: "held", Reason: s.HeldWhy}
	case s.Stopped:
		out.Operator = &api.OperatorState{State: "stopped", By: s.StoppedBy}
	case s.PausedUntil > now.UnixMilli():
		out.PausedUntil = api.Stamp(s.PausedUntil)
		out.Operator = &api.OperatorState{State: "paused", By: s.PausedBy, Until: api.Stamp(s.PausedUntil)}
	}
}

// later adds to the status what is wanted at a time, or for a time.
func later(out *api.Service, s *state.Service, now int64) {
	for _, a := range s.Avoids {
		if a.Until == 0 || a.Until > now {
			out.Avoids = append(out.Avoids, api.Avoided{Node: a.Node, Until: api.Stamp(a.Until), By: a.Who})
		}
	}
	if a := s.Appointment; a != nil {
		out.SwitchoverAt = &api.Arranged{At: api.Stamp(a.At), To: a.To, By: a.Who, Reason: a.Reason, Missed: a.Missed}
	}
}

// addLastMove adds the latest move of a service that has one active node. d may be nil.
func addLastMove(out *api.Service, d *state.Decision) {
	if d != nil && out.Run != "everywhere" {
		out.LastMove = &api.LastMove{Decision: api.DecisionID(d.ID), Kind: d.Kind, From: d.From, To: d.To, At: api.Stamp(d.At), OutageMs: api.MillisOr(d.OutageMs), ReadyMs: api.MillisOr(d.ReadyMs), ReadyBy: out.Name, Reason: SentenceOf(d), Rollback: isRollback(d)}
	}
}
