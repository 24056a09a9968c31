package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// newsFor is how long the headline mentions a planned move, or an incident that affected no service.
const newsFor = 5 * time.Minute

// Headline names the greatest present risk in a status, and says whether clients are served. It also works with a
// last known status and with the status of an older daemon.
func Headline(s *api.Status) api.Headline {
	if s.Source == api.SourceLastKnown {
		return api.Headline{Level: api.LevelUnknown, Cause: api.CauseDaemon, Object: s.Node,
			Title:  "The daemon on " + cmp.Or(s.Node, "this node") + " is not responding.",
			Impact: "Whether clients are served is unknown.",
			Action: "Run hanode status on another node."}
	}
	r := reading{Status: s, tally: tallyOf(s)}
	h := &api.Headline{Level: api.LevelOK, Cause: api.CauseNone, Title: "All members are up."}
	for _, find := range []func() *api.Headline{
		r.noQuorum, r.notAdmitted, r.faults, r.critical, r.inTransit, // what is failing now
		r.degraded, r.warning, // what puts services at risk
		r.maintenance, r.unreviewed, r.news, r.stoppedByOperator, // what is intended, or over
	} {
		if found := find(); found != nil {
			h = found
			break
		}
	}
	h.Clients, h.Impact = r.clients(), r.impact()
	switch {
	case len(s.Services) == 0 && (!s.Cluster.Quorum || s.Cluster.NotAdmitted != ""): // it may not have the spec yet
		h.Clients, h.Impact = api.ClientsUnknown, "Whether clients are served is unknown."
	case len(r.down)+len(r.blocked) > 0:
		h.Level = api.LevelCrit
	case h.Level == api.LevelWarn || h.Level == api.LevelCrit:
	case len(r.unknown) > 0:
		h.Level = api.LevelUnknown
	case len(r.starting) > 0 || s.Cluster.Protection != api.Protected:
		h.Level = api.LevelWarn
	case h.Level == api.LevelOK && len(r.served) == 0:
		h.Level = api.LevelInfo
	}
	return *h
}

// Standalone returns the alarms that are not part of an incident in the status.
func Standalone(s *api.Status) []api.Alarm {
	return slices.DeleteFunc(slices.Clone(s.Alarms), func(a api.Alarm) bool {
		return a.Incident != "" && slices.ContainsFunc(s.Incidents, func(in api.Incident) bool { return in.HasID(a.Incident) })
	})
}

// reading is a status that is being searched for a cause. Each method returns nil if its cause is absent.
type reading struct {
	*api.Status
	tally
}

// named returns the services that match.
func (r *reading) named(match func(*api.Service) bool) (out []string) {
	for i := range r.Services {
		if v := &r.Services[i]; match(v) {
			out = append(out, v.Name)
		}
	}
	return out
}

// activeIncident is the ID of the first active incident with the cause, and with the object unless that is empty.
func (r *reading) activeIncident(cause api.Cause, object string) string {
	for i := range r.Incidents {
		if in := &r.Incidents[i]; in.Active() && in.Cause == cause && (object == "" || in.Object == object) {
			return in.ID
		}
	}
	return ""
}

func (r *reading) noQuorum() *api.Headline {
	if r.Cluster.Quorum {
		return nil
	}
	missing := unreachableVoters(r.Status)
	h := &api.Headline{Level: api.LevelCrit, Cause: api.CauseQuorum, Object: r.Node, Incident: r.activeIncident(api.CauseQuorum, ""),
		Title:  noQuorumTitle(r.Node, missing),
		Detail: "Nothing can fail over or be changed until the quorum is restored.", Action: restoreQuorum(missing)}
	if lost := r.Cluster.MissingAddresses; len(lost) > 0 {
		h.Title, h.Action = "No quorum: "+r.Node+" has lost its address "+lost[0]+".", "Restore the address, or see hanode member readdress --help."
	}
	return h
}

func noQuorumTitle(node string, missing []string) string {
	if len(missing) == 0 {
		return "No quorum: " + node + " cannot reach a majority."
	}
	return "No quorum: " + list(missing, "and") + agree(missing, " is", " are") + " unreachable."
}

func (r *reading) notAdmitted() *api.Headline {
	if r.Cluster.NotAdmitted == "" {
		return nil
	}
	return &api.Headline{Level: api.LevelWarn, Cause: api.CauseDaemon, Object: r.Node, Title: r.Node + " has not been admitted to the cluster.",
		Action: "Run hanode status on another node."}
}

// faults names all faults that persist. The first one determines the cause and the action.
func (r *reading) faults() *api.Headline {
	var h *api.Headline
	for _, find := range []func() *api.Headline{r.lostNodes, r.lostSites, r.failedServices, r.ownerWithoutQuorum, r.fullVolumes, r.blockedCommits, r.lostWitnesses, r.partition} {
		switch next := find(); {
		case next == nil:
		case h == nil:
			h = next
		default:
			h.Title, h.Detail = h.Title+" "+next.Title, sentences(h.Detail, next.Detail)
			if next.Level == api.LevelCrit {
				h.Level = next.Level
			}
		}
	}
	if h == nil {
		return nil
	}
	if worse := r.alarmOf(Standalone(r.Status), alarm.Crit); worse != nil && h.Level != api.LevelCrit && len(r.down)+len(r.blocked)+len(r.starting) == 0 {
		worse.Title += " " + h.Title
		h = worse
	}
	if i := slices.IndexFunc(r.Services, func(v api.Service) bool { return v.Remedy != nil }); i >= 0 {
		h.Action = sentences(h.Action, r.Services[i].Remedy.Sentence())
	}
	return h
}

func (r *reading) lostMembers(role string) (out []string) {
	for i := range r.Members {
		if m := &r.Members[i]; m.Role == role && isUnreachable(m) && (!inMaintenance(r.Status, m) || r.activeIncident(api.CauseNode, m.Name) != "") {
			out = append(out, m.Name)
		}
	}
	return out
}

func (r *reading) lostNodes() *api.Headline {
	lost := r.lostMembers("node")
	if len(lost) == 0 {
		return nil
	}
	var targets []string
	moved := r.named(func(v *api.Service) bool {
		m := v.LastMove
		if m == nil || m.Kind != "failover" || !slices.Contains(lost, m.From) {
			return false
		}
		if seen := r.Member(m.From).HeardMs; seen >= 0 && m.At.Before(r.At.Add(-seen.D()-time.Second)) { // an earlier fault
			return false
		}
		targets = addOnce(targets, m.To)
		return true
	})
	title, action := absence(r.Status, lost)
	h := &api.Headline{Level: api.LevelWarn, Cause: api.CauseNode, Object: lost[0], Incident: r.activeIncident(api.CauseNode, lost[0]),
		Title: title, Detail: sentences(failedOver(moved, targets), r.withoutFailover()), Action: action}
	if pinned := r.named(func(v *api.Service) bool { return mayServeAlone(r.Status, v) }); len(pinned) > 0 {
		h.Level, h.Detail = api.LevelCrit, sentences(services(pinned)+" may still be running there, and cannot fail over.", h.Detail)
	}
	return h
}

func failedOver(moved, targets []string) string {
	if len(moved) == 0 {
		return ""
	}
	return services(moved) + " failed over to " + list(targets, "and") + "."
}

// withoutFailover counts the running services that the loss of their node would stop.
func (r *reading) withoutFailover() string {
	exposed := r.named(func(v *api.Service) bool { return v.State == api.StateActive && v.EffectiveOutlook().IsDown() })
	if len(exposed) == 0 {
		return ""
	}
	return services(exposed) + " would not survive another node failure."
}

func (r *reading) siteIsLost(name string) bool {
	return slices.ContainsFunc(r.Cluster.UnreachableSites, func(s api.UnreachableSite) bool { return s.Name == name })
}

func (r *reading) lostSites() *api.Headline {
	var lost []string
	for _, s := range r.Cluster.UnreachableSites {
		lost = append(lost, s.Name)
	}
	if len(lost) == 0 {
		return nil
	}
	h := &api.Headline{Level: api.LevelWarn, Cause: api.CauseSite, Object: lost[0], Incident: r.activeIncident(api.CauseSite, lost[0]),
		Title: agree(lost, "Site ", "Sites ") + list(lost, "and") + agree(lost, " is", " are") + " unreachable.", Action: checkSite(lost[0]),
		Detail: "Nothing is being replicated there."}
	if owned := r.named(func(v *api.Service) bool { return v.State == api.StateAway && r.siteIsLost(v.Site) }); len(owned) > 0 {
		h.Level, h.Detail = api.LevelCrit, "That site owns "+services(owned)+". Either the site or the WAN link is down."
	}
	return h
}

// failedServices covers the services that are down for a reason other than an unreachable node.
func (r *reading) failedServices() *api.Headline {
	var failed, places []string
	held, overdue := true, true
	for _, name := range r.down {
		v := r.Service(name)
		place := failedOn(r.Status, v)
		if v.State == api.StateAway {
			place = "site " + v.Site
		}
		if !isUnreachable(r.Member(lastActive(r.Status, v))) {
			overdue = overdue && Overdue(v)
			failed, places, held = append(failed, name), addOnce(places, place), held && v.State == api.StateHeld
		}
	}
	if len(failed) == 0 {
		return nil
	}
	first := r.Service(failed[0])
	h := &api.Headline{Level: api.LevelCrit, Cause: api.CauseService, Object: first.Name, Action: explainService(first.Name),
		Incident: cmp.Or(r.activeIncident(api.CauseService, first.Name), r.activeIncident(api.CauseService, ""))}
	switch {
	case held:
		h.Title = services(failed) + " reached the failover limit."
	case len(failed) == 1 && first.EffectiveOutlook() == api.OutlookFailsEverywhere:
		h.Title = first.Name + " fails on every node."
	case overdue && len(places) == 0:
		h.Title = "The move of " + services(failed) + " has not finished."
	case overdue:
		h.Title = services(failed) + agree(failed, " is", " are") + " not ready on " + list(places, "and") + "."
	case len(places) == 0 && len(r.Cluster.UnreachableSites) > 0:
		h.Title = "No reachable node is running " + services(failed) + "."
	case len(places) == 0:
		h.Title = "No node is running " + services(failed) + "."
	default:
		h.Title = services(failed) + " failed on " + list(places, "and") + "."
	}
	for i := range r.Incidents {
		if in := &r.Incidents[i]; in.ID == h.Incident && in.Object == first.Name && len(in.Actions) > 0 && in.Actions[0] != h.Action {
			h.Action = sentences(in.Actions[0], h.Action)
		}
	}
	if first.Note != "" {
		h.Detail = first.Name + ": " + period(clip(first.Note))
	}
	return h
}

// ownerWithoutQuorum covers the services at another site of which only a minority is reachable.
func (r *reading) ownerWithoutQuorum() *api.Headline {
	for _, name := range r.unknown {
		if v := r.Service(name); v.State == api.StateAway && v.Protection == api.Down {
			return &api.Headline{Level: api.LevelCrit, Cause: api.CauseService, Object: name,
				Title: "No reachable node at site " + v.Site + " has a quorum.", Detail: name + ": " + period(clip(v.Note)),
				Action: "Run hanode status on each node at " + v.Site + "."}
		}
	}
	return nil
}

func (r *reading) lostWitnesses() *api.Headline {
	lost := r.lostMembers("witness")
	if len(lost) == 0 {
		return nil
	}
	title, action := absence(r.Status, lost)
	h := &api.Headline{Level: api.LevelWarn, Cause: api.CauseWitness, Object: lost[0], Incident: r.activeIncident(api.CauseWitness, lost[0]),
		Title: agree(lost, "Witness ", "Witnesses ") + title, Action: action}
	if r.Cluster.Votes.Heard <= r.Cluster.Votes.Needed {
		h.Level, h.Detail = api.LevelCrit, "Automatic failover is suspended until it returns."
	}
	return h
}

func (r *reading) partition() *api.Headline {
	if len(r.Cluster.Partitions) == 0 {
		return nil
	}
	a, b := r.Cluster.Partitions[0][0], r.Cluster.Partitions[0][1]
	return &api.Headline{Level: api.LevelWarn, Cause: api.CausePartition, Object: a, Incident: r.activeIncident(api.CausePartition, ""),
		Title: a + " and " + b + " cannot reach each other.", Detail: r.withoutFailover(), Action: checkPartition(a, b)}
}

func (r *reading) ofIncident(in *api.Incident, level string) *api.Headline {
	h := &api.Headline{Level: level, Cause: in.Cause, Object: in.Object, Incident: in.ID, Title: in.Title, Detail: in.Summary}
	if (in.Cause == api.CauseNode || in.Cause == api.CauseWitness) && r.Member(in.Object) == nil {
		h.Title = in.Object + " was unreachable and has been removed from the cluster."
	}
	return h
}

// unreviewed is a fault that is over, but interrupted services and has not been acknowledged.
func (r *reading) unreviewed() *api.Headline {
	var newest *api.Incident
	for i := range r.Incidents {
		if in := &r.Incidents[i]; in.AckedBy == "" && in.Affected > 0 && (newest == nil || in.Began.After(newest.Began.Time)) {
			newest = in
		}
	}
	if newest != nil {
		h := r.ofIncident(newest, api.LevelWarn)
		h.Action = "Review incident " + newest.ID + ", then acknowledge it."
		if newest.Active() && len(newest.Actions) > 0 {
			h.Action = newest.Actions[0]
		}
		return h
	}
	var moved []string // older daemons have no incidents
	for _, a := range Standalone(r.Status) {
		if a.Code == alarm.FailedOver.Code && a.AckedBy == "" {
			moved = addOnce(moved, a.Object)
		}
	}
	if len(moved) == 0 {
		return nil
	}
	return &api.Headline{Level: api.LevelWarn, Cause: api.CauseService, Object: moved[0], Title: services(moved) + " failed over.", Action: explainService(moved[0])}
}

func (r *reading) critical() *api.Headline { return r.alarmOf(r.Alarms, alarm.Crit) }

// warning ranks writes that a service is missing first, then other alarms about services, and then those about members.
func (r *reading) warning() *api.Headline {
	among := func(keep func(a api.Alarm) bool) *api.Headline {
		return r.alarmOf(slices.DeleteFunc(slices.Clone(r.Alarms), func(a api.Alarm) bool { return !keep(a) }), alarm.Warn)
	}
	aboutService := func(a api.Alarm) bool {
		name, _, _ := strings.Cut(a.Object, "/")
		return r.Service(name) != nil
	}
	return cmp.Or(among(func(a api.Alarm) bool { return a.Code == alarm.Divergent.Code }), among(aboutService), r.alarmOf(r.Alarms, alarm.Warn))
}

// replicaFaults complete the titles of the alarms that a node raises about its own replica.
var replicaFaults = map[string]string{alarm.DiskFailed.Code: "has failed", alarm.ReplicaHeld.Code: "is held"}

// alarmOf names the first unacknowledged alarm of a severity. It skips failed-over, which describes the past, and
// node-silent, which lostNodes judges from newer information.
func (r *reading) alarmOf(alarms []api.Alarm, severity string) *api.Headline {
	i := slices.IndexFunc(alarms, func(a api.Alarm) bool {
		if a.Code == alarm.Down.Code && slices.Contains(r.served, a.Object) { // its node is about to clear it
			return false
		}
		return a.Severity == severity && a.AckedBy == "" && a.Code != alarm.FailedOver.Code && a.Code != alarm.NodeSilent.Code
	})
	if i < 0 {
		return nil
	}
	a := &alarms[i]
	subject := cmp.Or(a.Object, a.Member, r.Node)
	if a.Member != "" && a.Member != subject {
		subject += " (reported by " + a.Member + ")"
	}
	title := "The alarm " + a.Code + " is active for " + subject + "."
	if state := replicaFaults[a.Code]; state != "" {
		title = "The replica of " + a.Object + " on " + cmp.Or(a.Member, r.Node) + " " + state + "."
	}
	return &api.Headline{Level: severity, Cause: api.CauseAlarm, Object: a.Object, Incident: a.Incident,
		Title: title, Detail: period(clip(a.Text)), Action: instruction(a.Remedy)}
}

// news is the latest of the recent planned moves and the harmless incidents.
func (r *reading) news() (h *api.Headline) {
	newest := r.At.Add(-newsFor)
	for i := range r.Incidents {
		if in := &r.Incidents[i]; in.AckedBy == "" && in.Ended.After(newest) {
			newest, h = in.Ended.Time, r.ofIncident(in, api.LevelInfo)
		}
	}
	var last *api.LastMove
	planned := func(m *api.LastMove) bool {
		return m != nil && !m.Rollback && slices.Contains([]string{"switchover", "failback", "drain"}, m.Kind) && r.At.Sub(m.At.Time) < newsFor
	}
	for i := range r.Services {
		if m := r.Services[i].LastMove; planned(m) && m.At.After(newest) {
			newest, last = m.At.Time, m
		}
	}
	if last == nil && len(r.starting) > 0 {
		return nil
	}
	if last == nil {
		return h
	}
	moved := r.named(func(v *api.Service) bool {
		return planned(v.LastMove) && v.LastMove.Kind == last.Kind && v.LastMove.From == last.From && v.LastMove.To == last.To
	})
	if slices.ContainsFunc(r.starting, func(name string) bool { return !slices.Contains(moved, name) }) { // the move does not explain that
		return nil
	}
	title := fmt.Sprintf("Planned %s of %s from %s to %s", last.Kind, services(moved), last.From, last.To)
	if last.Kind == "drain" {
		title = fmt.Sprintf("The drain of %s moved %s to %s", last.From, services(moved), last.To)
	}
	if age := r.At.Sub(last.At.Time); age >= time.Minute {
		title += ", " + human.Duration(age.Truncate(time.Minute)) + " ago"
	}
	return &api.Headline{Level: api.LevelInfo, Cause: api.CauseOperator, Object: moved[0], Title: title + ".", Detail: r.withoutFailover()}
}

func (r *reading) inTransit() *api.Headline {
	if len(r.starting) == 0 {
		return nil
	}
	for i := range r.Incidents {
		if in := &r.Incidents[i]; in.Active() && in.Down > 0 {
			h := r.ofIncident(in, api.LevelWarn)
			h.Action = explainService(r.starting[0])
			return h
		}
	}
	if planned := r.news(); planned != nil {
		return planned
	}
	state := api.StateStarting
	if r.Service(r.starting[0]).State == api.StateMoving {
		state = api.StateMoving
	}
	return &api.Headline{Level: api.LevelWarn, Cause: api.CauseService, Object: r.starting[0], Title: services(r.starting) + agree(r.starting, " is ", " are ") + state + ".",
		Action: "Run hanode wait " + r.starting[0] + " --for active."}
}

func (r *reading) maintenance() *api.Headline {
	var drained, offline []string
	for i := range r.Members {
		if m := &r.Members[i]; isDrained(m) {
			if drained = append(drained, m.Name); isUnreachable(m) {
				offline = append(offline, m.Name)
			}
		}
	}
	if len(drained) > 0 {
		state, start := " drained.", ""
		if len(offline) > 0 {
			drained, state, start = offline, " drained and offline.", "start "+offline[0]+" and "
		}
		return &api.Headline{Level: api.LevelInfo, Cause: api.CauseOperator, Object: drained[0], Title: list(drained, "and") + agree(drained, " is", " are") + state,
			Detail: r.withoutFailover(), Action: "After the maintenance, " + start + "run hanode member undrain " + drained[0] + "."}
	}
	paused := r.named(func(v *api.Service) bool { return !v.PausedUntil.IsZero() })
	if len(paused) == 0 {
		return nil
	}
	return &api.Headline{Level: api.LevelInfo, Cause: api.CauseOperator, Object: paused[0], Title: "Automatic failover is paused for " + services(paused) + ".",
		Action: "After the maintenance, run hanode resume " + paused[0] + "."}
}

// reasonTitles say why services are degraded. The verb is replaced by the services.
var reasonTitles = map[string]string{
	api.ReasonNoStandby:           "No standby is ready to take over %s.",
	api.ReasonStandbyBehind:       "A replica of %s is not in sync.",
	api.ReasonWitnessLost:         "Automatic failover is suspended for %s.",
	api.ReasonNoSpareVote:         "The failure of one more member could stop %s.",
	api.ReasonApprovalNeeded:      "A failover of %s needs confirmation.",
	api.ReasonHeld:                "The failover limit is reached for %s.",
	api.ReasonFenceUnverified:     "Fencing is not verified for %s.",
	api.ReasonVerifyFailed:        "The standby of %s failed a check.",
	api.ReasonVerifyPending:       "The standby of %s has not been verified yet.",
	api.ReasonQuorumAtRisk:        "A failover of %s may fail.",
	api.ReasonCheckFailed:         "A check of %s is failing.",
	api.ReasonCheckNotRun:         "No check of %s can run.",
	api.ReasonReadersOutdated:     "The active node of %s has no current database.",
	api.ReasonStartFailed:         "A start failed on the standby of %s.",
	api.ReasonCheckPaused:         "A check of the standby of %s is paused.",
	api.ReasonStartOrder:          "A failover of %s would wait for another service of the group.",
	api.ReasonFenceDeviceFailed:   "A failover of %s may need manual fencing.",
	api.ReasonFenceDeviceUntested: "A fence device for %s has not been tested yet.",
	api.ReasonRemoteMissing:       "The second site has no replica of %s.",
	api.ReasonRemoteDiffers:       "The sites differ, so a site failover of %s may fail.",
	api.ReasonRemoteUnknown:       "It is unknown whether a site failover of %s would work.",
	api.ReasonSiteSilent:          "The other site has not reported on %s.",
	api.ReasonSiteDegraded:        "A node failure at the other site could stop %s.",
	api.ReasonSiteManual:          "Automatic site failover is not possible for %s.",
	api.ReasonRemoteResync:        "The remote replica of %s is not in sync.",
	api.ReasonRemoteUnable:        "The other site cannot take over %s.",
	api.ReasonRemoteBehind:        "The remote replica of %s is behind.",
	api.ReasonRemoteUnreachable:   "The remote replica of %s is unreachable.",
}

// degradedByMaintenance reports whether a pause or a drain accounts for the reduced protection of a service.
func (r *reading) degradedByMaintenance(v *api.Service) bool {
	if slices.Contains(v.ProtectionReasons, api.ReasonFenceUnverified) || slices.Contains(v.ProtectionReasons, api.ReasonCheckFailed) {
		return false
	}
	return !v.PausedUntil.IsZero() || slices.ContainsFunc(r.Members, func(m api.Member) bool {
		return isDrained(&m) && (slices.Contains(v.Nodes, m.Name) || isUnreachable(&m) && slices.Contains(v.ProtectionReasons, api.ReasonNoSpareVote))
	})
}

func (r *reading) degraded() *api.Headline {
	exposed := r.named(func(v *api.Service) bool { return v.Protection != api.Protected })
	all := slices.DeleteFunc(slices.Clone(exposed), func(name string) bool { return r.degradedByMaintenance(r.Service(name)) })
	switch {
	case len(all) == 0 && len(exposed) > 0:
		return r.maintenance()
	case r.HasTooFewVoters() && len(r.named(remoteFault)) == 0:
		return &api.Headline{Level: api.LevelWarn, Cause: api.CauseDegraded, Object: r.Cluster.Name, Title: "The cluster has too few voters to fail over."}
	case len(all) == 0:
		return nil
	}
	if r.HasTooFewVoters() { // the other site is the only protection that these services have
		first := r.Service(r.named(remoteFault)[0])
		return &api.Headline{Level: api.LevelWarn, Cause: api.CauseDegraded, Object: first.Name, Action: "Run hanode site status.", Detail: first.Remote.Text,
			Title: strings.Replace(reasonTitles[first.Remote.State], "%s", services(r.withReason(first.Remote.State)), 1)}
	}
	worst := slices.IndexFunc(all, func(name string) bool { return r.Service(name).EffectiveOutlook().IsDown() })
	first := r.Service(all[max(0, worst)])
	h := &api.Headline{Level: api.LevelWarn, Cause: api.CauseDegraded, Object: first.Name, Title: services(all) + agree(all, " is", " are") + " degraded.", Action: explainService(first.Name)}
	switch {
	case first.Protection != api.Degraded && first.Protection != api.Down:
		h.Title = "The protection of " + first.Name + " is unknown."
	case len(first.ProtectionReasons) > 0: // in case none of them has a title
		reason := first.ProtectionReasons[0]
		alike := r.withReason(reason)
		h.Title = services(alike) + agree(alike, " is", " are") + " degraded (" + reason + ")."
	}
	if first.Note != "" {
		h.Detail = first.Name + ": " + period(clip(first.Note))
	}
	for _, reason := range first.ProtectionReasons {
		if title := reasonTitles[reason]; title != "" {
			h.Title = strings.Replace(title, "%s", services(r.withReason(reason)), 1)
			if reason == api.ReasonStandbyBehind && first.HasAsyncStandby() {
				h.Title = "Replication of " + services(r.named((*api.Service).HasAsyncStandby)) + " is asynchronous, so there is no automatic failover."
			}
			if reason == api.ReasonRemoteUnable && r.IsStandbySite() {
				h.Title = "This site cannot take over " + services(r.withReason(reason)) + "."
			}
			if reason == api.ReasonQuorumAtRisk {
				h.Title = sentences(r.quorumRisk(), h.Title)
			}
			break
		}
	}
	return h
}

func remoteFault(v *api.Service) bool {
	return v.Remote != nil && v.Remote.State != api.ReasonRemoteUnknown && reasonTitles[v.Remote.State] != "" && slices.Contains(v.ProtectionReasons, v.Remote.State)
}

// quorumRisk names the reachable members that cannot take part in a failover.
func (r *reading) quorumRisk() string {
	var stalled, pairs, text []string
	for _, a := range r.Alarms {
		switch a.Code {
		case alarm.CannotVote.Code:
			stalled = addOnce(stalled, a.Object)
		case alarm.ConnectionFailed.Code:
			pairs = addOnce(pairs, "between "+strings.Replace(a.Object, "/", " and ", 1))
		}
	}
	if slices.Sort(stalled); len(stalled) > 0 {
		text = append(text, list(stalled, "and")+" cannot vote.")
	}
	if slices.Sort(pairs); len(pairs) > 0 {
		text = append(text, "Connections are failing "+list(pairs, "and")+".")
	}
	return sentences(text...)
}

func (r *reading) withReason(reason string) []string {
	return r.named(func(v *api.Service) bool { return slices.Contains(v.ProtectionReasons, reason) })
}

func (r *reading) stoppedByOperator() *api.Headline {
	if len(r.stopped) == 0 {
		return nil
	}
	return &api.Headline{Level: api.LevelInfo, Cause: api.CauseOperator, Object: r.stopped[0], Title: services(r.stopped) + agree(r.stopped, " is", " are") + " stopped."}
}
