package ui

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/base/human"
)

// Status draws the whole cluster. Its last column is the product: what happens if one more thing is lost.
func Status(w io.Writer, s *api.Status, o Options) {
	h := incident.Headline(s)
	layouts := layoutsFor(s, h)
	for _, l := range layouts[:len(layouts)-1] {
		var trial strings.Builder
		if drawStatus(&trial, s, h, l, o); strings.Count(trial.String(), "\n") <= screenLines {
			drawStatus(w, s, h, l, o)
			return
		}
	}
	drawStatus(w, s, h, layouts[len(layouts)-1], o)
}

func drawStatus(w io.Writer, s *api.Status, h api.Headline, l layout, o Options) {
	headline(w, s, h, o)
	statusHead(w, s, o)
	if len(s.Members) > 0 {
		fmt.Fprintln(w)
		someMembers(w, s, l.members, o)
	}
	if l.grouped {
		groupedServices(w, s, l, o)
	} else {
		listedServices(w, s, o)
	}
	open := problemsOnStatus(w, s, l, o)
	if cmds := NextFor(s); len(cmds) > 0 && !open {
		fmt.Fprintln(w)
		next(w, o, cmds)
	}
}

func listedServices(w io.Writer, s *api.Status, o Options) {
	shown, rest := foremost(s)
	if len(shown.Services) > 0 {
		fmt.Fprintln(w)
		serviceTable(w, shown, o)
		details(w, shown, o)
	}
	if len(rest) > 0 {
		fmt.Fprintln(w)
		counted(w, o, rest, len(shown.Services))
	}
}

func statusHead(w io.Writer, s *api.Status, o Options) {
	cl := &s.Cluster
	stale := s.Source == api.SourceLastKnown
	if stale {
		fmt.Fprintln(w, o.paint(red, fmt.Sprintf("LAST KNOWN STATE, saved %s.", since(s.AgeMs.D()))))
		fmt.Fprintln(w, "For the current state, run hanode status on another member.")
		fmt.Fprintln(w)
	}
	protection := o.paint(protectionStyle(cl.Protection), strings.ToUpper(cl.Protection))
	if stale {
		protection = "was " + strings.ToUpper(cl.Protection)
	}
	parts := []string{o.paint(bold, clean(cl.Name)), protection}
	if !stale {
		q := quorumText(cl)
		parts = append(parts, o.paint(q.style, q.text))
	}
	if cl.Profile != "" {
		parts = append(parts, profileText(cl))
	}
	fmt.Fprintf(w, "%s  %s\n", strings.Join(parts, "  "), o.clock(s.At.Time, toSecond+" MST")) // the zone of all times on the screen
	headNotes(w, s, o)
}

func quorumText(cl *api.Cluster) cell {
	switch {
	case cl.Quorum && cl.NotAdmitted != "":
		return cell{fmt.Sprintf("NOT ADMITTED, quorum %d/%d", cl.Votes.Heard, cl.Votes.Total), red}
	case cl.Quorum && cl.Leader != "":
		return c(fmt.Sprintf("quorum %d/%d (leader %s)", cl.Votes.Heard, cl.Votes.Total, cl.Leader))
	case cl.Quorum:
		return c(fmt.Sprintf("quorum %d/%d (no leader yet)", cl.Votes.Heard, cl.Votes.Total))
	case len(cl.MissingAddresses) > 0:
		return cell{"ADDRESS MISSING", red}
	case cl.Votes.Total == 0:
		return cell{"NO QUORUM", red}
	}
	return cell{fmt.Sprintf("NO QUORUM %d/%d", cl.Votes.Heard, cl.Votes.Total), red}
}

func profileText(cl *api.Cluster) string {
	if cl.Profile == "" {
		return "profile unknown"
	}
	return fmt.Sprintf("profile %s, lease %s", cl.Profile, span(cl.LeaseMs.D()))
}

// headNotes are the sentences below the head.
func headNotes(w io.Writer, s *api.Status, o Options) {
	cl, stale := &s.Cluster, s.Source == api.SourceLastKnown
	if s.Source == api.SourceLocal && cl.Quorum {
		fmt.Fprintf(w, "showing only what %s knows (--local)\n", s.Node)
	}
	if !cl.Quorum && !stale && !missingAddresses(w, s, o) {
		wrap(w, o, "waiting for ", Awaited(s))
	}
	if cl.Quorum && cl.NotAdmitted != "" {
		wrap(w, o, "", notAdmitted(s)+" This status may be out of date.")
	}
	if cl.Quorum && !stale && s.HasTooFewVoters() {
		wrap(w, o, "", "Losing the voter "+voters(s.Members)+" leaves no quorum until "+thirdVote(s.Members))
	}
}

// voters names the members with a vote, as in "a or b".
func voters(members []api.Member) string {
	var names []string
	for _, m := range members {
		if m.Vote {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, " or ")
}

// thirdVote says who is missing for three votes, and what brings them: votes go from one to three together.
func thirdVote(members []api.Member) string {
	nodes, witnesses := 0, 0
	for _, m := range members {
		if m.Role == "witness" {
			witnesses++
		} else {
			nodes++
		}
	}
	switch {
	case nodes < 2 && witnesses == 0:
		return "a second node and a witness have joined (see hanode token create)."
	case nodes < 2:
		return "a second node has joined (see hanode token create)."
	case nodes+witnesses < 3:
		return "a witness has joined (see hanode token create --role witness)."
	}
	return "the new members are running and have caught up (see hanode member list)."
}

// Awaited says whose return would restore the quorum: "w or b (2 of 3 votes needed)".
func Awaited(s *api.Status) string {
	if s.Cluster.Awaiting != "" {
		return s.Cluster.Awaiting
	}
	var names []string
	for _, m := range s.Members {
		if m.Vote && m.State != api.MemberUp && m.Name != s.Node {
			names = append(names, m.Name)
		}
	}
	who := strings.Join(names, " or ")
	if who == "" {
		who = "a leader"
	}
	return fmt.Sprintf("%s (%d of %d votes needed)", who, s.Cluster.Votes.Needed, s.Cluster.Votes.Total)
}

func protectionStyle(p string) style {
	switch p {
	case api.Protected:
		return green
	case api.Degraded:
		return amber
	}
	return red
}

var serviceColumns = []column{{"SERVICE", 7}, {"STATE", 6}, {"ACTIVE", 8}, {"STANDBY", 10}, {"EPOCH", 5}, {"SINCE", 6}, {"IF THE ACTIVE FAILS", 0}}

func serviceTable(w io.Writer, s *api.Status, o Options) {
	var rows [][]cell
	for i := range s.Services {
		rows = append(rows, serviceRow(s, &s.Services[i]))
	}
	table(w, o, serviceColumns, rows)
}

func serviceRow(s *api.Status, v *api.Service) []cell {
	active, standby := orDash(v.Active), orDash(v.Standby)
	if v.Run == "everywhere" {
		active, standby = orDash(strings.Join(readyOn(v), ", ")), "-"
	}
	if state := StandbyState(s, v); v.State == api.StateStopped {
		standby = "-"
	} else if v.Standby != "" && state != "" {
		standby += " " + state
	}
	epoch, since := "-", "-"
	if v.Epoch > 0 {
		epoch = fmt.Sprint(v.Epoch)
	}
	if !v.Since.IsZero() {
		since = age(s.At.Sub(v.Since.Time))
	}
	fate := cell{text: orDash(v.IfActiveFails), style: amber}
	switch outlook := v.EffectiveOutlook(); {
	case outlook.IsDown():
		fate.style = red
	case outlook == api.OutlookFailover && !slices.ContainsFunc(v.ProtectionReasons, func(r string) bool { return r == api.ReasonCheckFailed || slices.Contains(api.StandbyDoubts, r) }):
		fate.style = green
	}
	r := health.Of(s, v)
	state := cell{clean(r.State), toneStyles[r.Tone]}
	if s.Source == api.SourceLastKnown {
		fate = c("unknown")
	}
	return []cell{c(clean(v.Name)), state, c(active), c(standby), c(epoch), c(since), fate}
}

// toneStyles are the colors of the tones.
var toneStyles = map[health.Tone]style{health.Good: green, health.Warn: amber, health.Bad: red}

// details tells, for each service, what a person must know beside its row. Nothing is told of a service that is well.
func details(w io.Writer, s *api.Status, o Options) {
	groups(w, s.Services, o)
	for i := range s.Services {
		v := &s.Services[i]
		var b strings.Builder
		lastMove(&b, s, v, o)
		beside(&b, s, v, o)
		if b.Len() == 0 {
			continue
		}
		fmt.Fprintln(w)
		if len(s.Services) > 1 {
			fmt.Fprintln(w, o.paint(bold, clean(v.Name)))
		}
		io.WriteString(w, b.String())
	}
}

// beside tells all of that but the last move.
func beside(w io.Writer, s *api.Status, v *api.Service, o Options) {
	operator(w, s, v, o)
	later(w, v, o)
	virtualMACs(w, v, o)
	volumes(w, v, o)
	regions(w, v, o)
	databases(w, v, o)
	why(w, v, o)
	remedy(w, v.Remedy, o)
	parts(w, s, v, o)
	recovery(w, s, v, o)
}

func label(name string) string { return fmt.Sprintf("  %-8s ", name) }

// recent is how long a move is told of after it happened.
const recent = 24 * time.Hour

func lastMove(w io.Writer, s *api.Status, v *api.Service, o Options) {
	m := v.LastMove
	if m == nil || s.At.Sub(m.At.Time) > recent {
		return
	}
	line := fmt.Sprintf("  %s %s %s", o.paint(bold, strings.ToUpper(m.Kind)), wayOf(m), since(s.At.Sub(m.At.Time)))
	if m.Reason != "" {
		line += ": " + clean(m.Reason)
	}
	line += "."
	if hint := "  hanode explain " + v.Name; visible(line)+runes(hint) <= o.width() {
		fmt.Fprintln(w, line+hint)
	} else {
		head, rest, _ := strings.Cut(strings.TrimPrefix(line, "  "), " ")
		hang(w, o, "  "+head+" ", len(label("")), rest)
		fmt.Fprintln(w, label("")+strings.TrimSpace(hint))
	}
	if text := measured(v); text != "" {
		wrap(w, o, label(""), text)
	}
}

func wayOf(m *api.LastMove) string {
	if m.From == "" || m.From == api.NoMember || m.From == m.To {
		return "on " + m.To
	}
	return m.From + " to " + m.To
}

// measured is how long the clients of v waited at its last move. An address that answers is no news if nothing serves behind it.
func measured(v *api.Service) string {
	m := v.LastMove
	if m.ReadyMs < 0 && v.State != api.StateActive {
		return clean(cmp.Or(m.ReadyBy, v.Name)) + " not ready yet"
	}
	var out []string
	if len(v.Identity) > 0 && m.OutageMs >= 0 {
		out = append(out, "VIP reachable after "+span(m.OutageMs.D()))
	}
	if m.ReadyBy != "" && m.ReadyMs >= 0 {
		out = append(out, clean(m.ReadyBy)+" ready after "+span(m.ReadyMs.D()))
	}
	return strings.Join(out, ", ")
}

// operator tells what a person has ordered: paused, stopped, held.
func operator(w io.Writer, s *api.Status, v *api.Service, o Options) {
	op := v.Operator
	if op == nil {
		if !v.PausedUntil.IsZero() {
			wrap(w, o, label("paused"), "until "+o.clock(v.PausedUntil.Time, toSecond)+". Automatic actions are disabled.")
			undo(w, o, "To resume: hanode resume "+v.Name)
		}
		return
	}
	text, command := operatorText(op, s.At.Time, o), ""
	switch op.State {
	case "paused":
		text, command = text+". Automatic actions are disabled.", "To resume: hanode resume "+v.Name
	case "held":
		text, command = cmp.Or(op.Reason, "failover limit reached"), "To reset the limit: hanode service clear "+v.Name
	case "stopped":
		command = "To start it: hanode service start " + v.Name
	}
	wrap(w, o, label(op.State), text)
	undo(w, o, command)
}

// undo shows the command that ends a state on a separate line, so that it is not split when the text above wraps.
func undo(w io.Writer, o Options, command string) {
	if command != "" {
		wrap(w, o, label(""), command)
	}
}

func operatorText(op *api.OperatorState, at time.Time, o Options) string {
	text := ""
	if !op.Until.IsZero() {
		text = fmt.Sprintf("until %s, ", o.clock(op.Until.Time, toSecond))
		if !at.IsZero() && op.Until.After(at) {
			text = fmt.Sprintf("until %s (%s left), ", o.clock(op.Until.Time, toSecond), age(op.Until.Sub(at)))
		}
	}
	text += "by " + orDash(op.By)
	if !op.Since.IsZero() {
		text += " since " + o.clock(op.Since.Time, toSecond)
	}
	if op.Reason != "" {
		text += " (" + op.Reason + ")"
	}
	return text
}

func volumes(w io.Writer, v *api.Service, o Options) {
	for _, vol := range v.Volumes {
		head := label("volume")
		if !allThere(vol) {
			var copies []string
			for _, cp := range vol.Copies {
				copies = append(copies, copyText(cp))
			}
			line := head + clean(vol.Name) + "  " + strings.Join(copies, "   ")
			if runes(line) <= o.width() {
				fmt.Fprintln(w, line)
			} else {
				wrap(w, o, head, vol.Name+"  "+strings.Join(copies, "; "))
			}
			head = label("")
		}
		for i, a := range vol.SetAside {
			what := a.Claim().String()
			if a.Claim().MayBeSynced() {
				what = "some possibly ACKNOWLEDGED (saved, not lost)"
			}
			wrap(w, o, head, fmt.Sprintf("divergent writes on %s: %s, %s", a.Member, count(a.Operations, "operation"), what))
			if a.Do != "" && (i == len(vol.SetAside)-1 || vol.SetAside[i+1].Do != a.Do) {
				fmt.Fprintln(w, label("")+clean(a.Do))
			}
			head = label("")
		}
	}
}

func allThere(v api.Volume) bool {
	for _, cp := range v.Copies {
		if cp.State != "all" {
			return false
		}
	}
	return true
}

func copyText(cp api.Copy) string {
	switch {
	case cp.Why != "":
		return cp.Member + ": " + clean(cp.Why)
	case cp.Held:
		return cp.Member + ": " + ReplicaHeld
	case cp.State == "resync" && cp.TotalBytes > 0:
		t := fmt.Sprintf("%s: %d %% of %s, %s/s", cp.Member, 100*cp.DoneBytes/cp.TotalBytes, human.Bytes(cp.TotalBytes), human.Bytes(cp.RateBytes))
		if cp.EtaMs >= 0 {
			t += ", in sync in ~" + span(cp.EtaMs.D())
		}
		return t + LaterVolumes(cp.LaterVolumes)
	case cp.State == "behind" && cp.TotalBytes > 0:
		return fmt.Sprintf("%s: %s behind", cp.Member, human.Bytes(cp.TotalBytes-cp.DoneBytes))
	case cp.State == "behind" && cp.Async:
		return cp.Member + ": async"
	}
	return cp.Member + ": " + ReplicaState(cp.State)
}

// LaterVolumes completes the progress of a resync that has not reached all volumes of its service.
func LaterVolumes(n int) string {
	if n == 0 {
		return ""
	}
	return ", then " + count(int64(n), "more volume")
}

// ReplicaHeld is the state that screens show for a held replica.
const ReplicaHeld = "held"

// ReplicaState is the state of a replica as screens show it. JSON keeps the released values.
func ReplicaState(state string) string {
	switch state {
	case "all":
		return "in sync"
	case "away":
		return "disconnected"
	}
	return orDash(state)
}

// why tells the reasons of a protection that is not whole. What another line has told already is left out.
func why(w io.Writer, v *api.Service, o Options) {
	var told []string
	for _, r := range v.ProtectionReasons {
		switch {
		case v.Remote != nil && r == v.Remote.State:
			told = append(told, r+": "+strings.TrimSuffix(clean(v.Remote.Text), "."))
		case r == api.ReasonWitnessLost && v.State != api.StateActive: // the note says why it is not running
		case r == api.ReasonStandbyBehind && len(v.Volumes) > 0 && !v.HasAsyncStandby():
		case r == api.ReasonPaused && (v.Operator != nil || !v.PausedUntil.IsZero()):
		default:
			told = append(told, reasonText(r, v))
		}
	}
	if len(told) > 0 {
		wrap(w, o, label(v.Protection), strings.Join(told, "; "))
	}
	if v.Note != "" {
		wrap(w, o, label(""), v.Note)
	}
	if r := v.Remote; r != nil && v.Protection == api.Down {
		wrap(w, o, label("remote"), r.Text)
	}
}

// remedy shows the command that starts a service. The command is never wrapped, so that it can be copied.
func remedy(w io.Writer, r *api.Remedy, o Options) {
	if r == nil {
		return
	}
	wrap(w, o, label("remedy"), r.Text+" Run on "+r.Where()+":")
	fmt.Fprintln(w, label("")+o.paint(bold, clean(r.Line())))
}

func reasonText(r string, v *api.Service) string {
	switch r {
	case api.ReasonNoStandby:
		if v.Outlook == api.OutlookUnknown || v.Outlook == api.OutlookManual { // an unready standby may still be tried
			return "no-standby: no other node is ready to take over"
		}
		return "no-standby: no other node can take over"
	case api.ReasonQuorumAtRisk:
		return "quorum-at-risk: a failover may fail because a member cannot vote or connect. See hanode alarm list"
	case api.ReasonCheckFailed:
		return "check-failed: a check is failing, so clients may not be served. See hanode alarm list"
	case api.ReasonCheckNotRun:
		return "check-not-run: no check can run, so it is unknown whether clients are served. See hanode alarm list"
	case api.ReasonReadersOutdated:
		return "readers-outdated: the database on " + clean(v.Active) + " is stopped or behind, so queries fail or return outdated data"
	case api.ReasonStartFailed:
		return "start-failed: the last start or drill failed on " + clean(v.Standby)
	case api.ReasonCheckPaused:
		return "check-paused: a check of the standby is paused, so its readiness is unknown"
	case api.ReasonNoSpareVote:
		return "no-spare-vote: the failure of one more member could leave no quorum"
	case api.ReasonStandbyBehind:
		if v.HasAsyncStandby() {
			return "standby-behind: in mode async, no replica counts as in sync"
		}
		if v.StandbyState == "in-sync" {
			return "standby-behind: a further replica is not in sync yet"
		}
		return "standby-behind: " + cmp.Or(clean(v.Standby), "the standby") + " is not in sync yet"
	case api.ReasonWitnessLost:
		return "witness-lost: the service keeps running, but cannot fail over automatically"
	case api.ReasonApprovalNeeded:
		return "approval-needed: an operator must confirm the next failover"
	case api.ReasonStartOrder:
		return "start-order: a failover would wait for a service of group " + clean(v.Group) + " that is not ready"
	case api.ReasonPaused:
		return "paused: automatic actions are disabled"
	case api.ReasonHeld:
		if v.State == api.StateFailed { // the remedy has the command, if a reset can help
			return "held: failover limit reached, so further failovers are delayed"
		}
		if v.State != api.StateHeld {
			return "held: failover limit reached. To reset it, run hanode service clear " + v.Name
		}
		return "held: the service failed over too often and stays down until you run hanode service clear " + v.Name
	case api.ReasonSiteSilent:
		return "site-silent: the service may be down at " + v.Site
	case api.ReasonSiteDegraded:
		return "site-degraded: the service is not protected at " + v.Site
	case api.ReasonSiteDown:
		return "site-down: the service is not running at either site"
	case api.ReasonFenceDeviceFailed:
		if v.Protection == api.Down && v.Active == "" {
			return "fencing does not work, so the failover waits until the previous active node is confirmed to be off"
		}
		return "a fence device failed its test, so a failover may need manual fencing"
	case api.ReasonDiskFull:
		return "disk-full: writes are failing because a volume is full"
	case api.ReasonVerifyFailed:
		return "verify-failed: " + clean(v.Standby) + " failed a check, so the service may not start there. Fix the cause, then run hanode verify"
	case api.ReasonVerifyPending:
		return "verify-pending: the checks of " + clean(v.Standby) + " have not finished. If this persists, run hanode verify"
	case api.ReasonFenceDeviceUntested:
		return "a fence device has not been tested yet"
	case api.ReasonFenceUnverified:
		return "fence-unverified: after a failover, the service may run on two nodes"
	case api.ReasonOneVote:
		if v.PinnedTo != "" && v.Active != "" {
			return "one-vote: the service is pinned to " + clean(v.PinnedTo) + " and does not need the other node to keep running. Automatic failover needs a witness"
		}
		return "one-vote: high availability needs three voters, such as two nodes and a witness"
	}
	return r
}

// parts tells which processes and checks are unwell, and whether writes were held.
func parts(w io.Writer, s *api.Status, v *api.Service, o Options) {
	for _, p := range v.Processes {
		idle := v.State == api.StateStopped || v.Active != s.Node && v.Run != "everywhere" // a standby starts it when it takes over
		if p.State == "running" || p.State == "stopped" && idle {
			continue
		}
		t := clean(p.Name) + " " + orDash(p.State) + " on " + clean(s.Node)
		if p.Restarts > 0 {
			t += ", " + count(int64(p.Restarts), "restart")
		}
		wrap(w, o, label("process"), t)
	}
	for _, ch := range v.Checks {
		if ch.State == "ok" || ch.State == "unknown" && ch.Output == "" && v.State != api.StateStarting { // it does not run here, or has not run yet
			continue
		}
		t := clean(ch.Name) + " " + orDash(ch.State)
		if ch.From != "" {
			t += " on " + ch.From
		}
		if ch.Output != "" {
			t += ": " + short(ch.Output, 120)
		}
		wrap(w, o, label("check"), t)
	}
	for _, n := range v.Names {
		wrap(w, o, label("name"), clean(n.Text))
	}
	if n := v.Suspensions; n.Count > 0 {
		wrap(w, o, label("writes"), fmt.Sprintf("suspended %s because the lease was about to expire, %s in total", times(n.Count), span(n.TotalMs.D())))
	}
}

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}
