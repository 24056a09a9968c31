package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// bothSites is the evidence about one service that has two sites.
type bothSites struct {
	shared    *snapshot.Shared
	silent    bool             // the other site has not been heard for peers.SilentAfter
	heldThere bool             // the other site's log says that it holds the service
	service   *api.SiteService // from the last survey; nil: there is no current one
	replicas  []api.SiteCopy   // at the site that does not hold the service
	age       time.Duration    // of the survey
}

// sitesOf collects the evidence for all services that have two sites, by name.
func (b *Reporter) sitesOf() map[string]*bothSites {
	all := map[string]*bothSites{}
	shared := b.Cluster.Shared()
	for i := range shared {
		s := &shared[i]
		visit := b.Sites.Visit(s.Peer)
		block := visit.Told.Block(s.Name)
		all[s.Name] = &bothSites{shared: s, silent: time.Since(visit.Heard) > peers.SilentAfter, heldThere: block != nil && block.Held}
	}
	survey, age := b.surveys.current(time.Now())
	if survey == nil {
		return all
	}
	for i := range survey.Services {
		// A survey from before a move between the sites says nothing about the present.
		if v, e := &survey.Services[i], all[survey.Services[i].Name]; e != nil && v.Holder == e.shared.Holder && v.Term == e.shared.Term {
			e.service, e.age = v, age
		}
	}
	for _, k := range survey.Copies {
		if e := all[k.Service]; e != nil && e.service != nil {
			e.replicas = append(e.replicas, k)
		}
	}
	return all
}

// cover lowers the protection of a service to what the evidence from both sites supports.
func (e *bothSites) cover(v *api.Service) {
	if v.State == api.StateAway {
		e.judgeHolder(v)
	}
	v.LocalProtection = v.Protection
	stopped := v.State == api.StateStopped || v.State == api.StateAway && e.serving().State == api.StateStopped
	if e.shared.Remote.Site == "" || stopped {
		return
	}
	v.Remote = e.judgeRemote()
	switch {
	case v.Protection == api.Down:
		v.Remote.MayServe = e.silent && e.service != nil && e.service.State == api.SiteUnconfirmed
		if v.Remote.MayServe {
			v.SetOutlook(api.OutlookUnknown, "unknown: may be running at "+v.Remote.Site)
		}
	case v.Remote.State != api.RemoteInSync:
		v.Protection, v.ProtectionReasons = api.Degraded, append(v.ProtectionReasons, v.Remote.State)
	case v.Protection == api.Protected && e.service.ArbiterUnreachable():
		v.Protection, v.ProtectionReasons = api.Degraded, append(v.ProtectionReasons, api.ReasonSiteManual)
		v.Note = strings.TrimPrefix(v.Note+"; automatic site failover is not possible: "+e.service.NotAutomatic, "; ")
	}
}

// serving is what the site that holds the service has reported; it is empty if nothing is known.
func (e *bothSites) serving() api.Serving {
	if e.service == nil || e.service.Serving == nil {
		return api.Serving{}
	}
	return *e.service.Serving
}

func isDown(s *api.SiteService) bool {
	return s.Unheld || s.Serving != nil && s.Serving.Protection == api.Down
}

// judgeHolder sets the protection of a service that is away from what its site reports.
// A dead site and a partition look the same from here, so silence does not count as down.
func (e *bothSites) judgeHolder(v *api.Service) {
	v.Checks = nil // they run where it is served
	set := func(protection, reason, note string) {
		v.Protection, v.ProtectionReasons, v.Note = protection, []string{reason}, note
	}
	there := e.serving()
	if !e.silent && e.heldThere && !there.Inconclusive() {
		v.OwnerState = there.State
		if there.DownMs > 0 {
			v.UnservedSince, v.UnservedExact = api.At(time.Now().Add(-e.age-there.DownMs.D())), there.DownExact
		}
	}
	switch {
	case e.silent:
		set(api.Degraded, api.ReasonSiteSilent, "Site "+v.Site+" is unreachable. See hanode site status.")
	case e.service != nil && e.service.Unheld && !e.heldThere:
		set(api.Down, api.ReasonSiteDown, "Neither site owns the service.")
	case there.Protection == api.Down:
		reason := api.ReasonSiteDown
		if there.Inconclusive() { // as on the reporting node, this is critical but clients may still be served
			reason = api.ReasonSiteSilent
		}
		set(api.Down, reason, strings.TrimSuffix(fmt.Sprintf("%s at %s reports: %s", there.Node, v.Site, cmp.Or(there.Note, there.State)), "."))
	case !e.heldThere:
		set(api.Degraded, api.ReasonSiteSilent, "Site "+v.Site+" has not taken ownership of the service. See hanode site status.")
	case there.Protection == "":
		set(api.Degraded, api.ReasonSiteSilent, v.Site+" has not reported whether it serves "+v.Name+". It may be slow to respond or running an older version.")
	case there.Protection != api.Protected:
		set(api.Degraded, api.ReasonSiteDegraded, fmt.Sprintf("%s at %s reports: %s", there.Node, v.Site, strings.Join(append([]string{there.State}, there.Reasons...), ", ")))
	case there.State == api.StateStopped:
		v.Protection, v.Note = claim.Reported(there.Protection).String(), "The service is stopped at "+v.Site+"."
	default:
		v.Protection = claim.Reported(there.Protection).String()
	}
}

// remoteStates are the states of a remote replica from best to worst.
var remoteStates = []string{api.RemoteInSync, api.ReasonRemoteUnable, api.ReasonRemoteBehind, api.ReasonRemoteResync, api.ReasonRemoteUnknown, api.ReasonRemoteUnreachable}

// judgeRemote says whether the site that does not hold the service could take it over.
func (e *bothSites) judgeRemote() *api.RemoteReplica {
	site := e.shared.Other
	without := func(state, format string) *api.RemoteReplica {
		return &api.RemoteReplica{Site: site, State: state, LagMs: api.NotKnown, Text: fmt.Sprintf(format, site)}
	}
	switch {
	case len(e.shared.SpareNodes) == 0:
		return without(api.ReasonRemoteMissing, "No node at %s has a replica. Check the link between the sites with hanode site status.")
	case e.silent && e.shared.State != api.SiteAway:
		return without(api.ReasonRemoteUnreachable, "%s is unreachable, so the state of its replica is unknown.")
	case len(e.replicas) == 0:
		return without(api.ReasonRemoteUnknown, "The state of the replica at %s is not known yet.")
	}
	var best *api.RemoteReplica
	for i := range e.replicas {
		if r := e.judgeReplica(&e.replicas[i]); best == nil || slices.Index(remoteStates, r.State) < slices.Index(remoteStates, best.State) {
			best = r
		}
	}
	if i := slices.IndexFunc(e.replicas, func(k api.SiteCopy) bool { return k.Planned }); i >= 0 {
		best = e.judgeReplica(&e.replicas[i]) // a failover would use this one
	}
	if best.State != api.RemoteInSync {
		return best
	}
	unplaced := slices.IndexFunc(e.replicas, func(k api.SiteCopy) bool { return k.Unplaced != "" })
	switch s := e.service; {
	case unplaced >= 0:
		best.State = api.ReasonRemoteUnable
		best.Text = survey.NoPlaceText(s.Name, site, e.replicas[unplaced].Unplaced) + ". To fix this, " + survey.PlacementRemedy(site) + "."
	case s.Group != "" && (s.Outlook == api.OutlookDown || s.Outlook == api.OutlookUnknown):
		best.State, best.Text = api.ReasonRemoteUnable, fmt.Sprintf("%s cannot take over all of group %s. See hanode site status.", site, s.Group)
	case len(s.Differences) > 0:
		best.State, best.Text = api.ReasonRemoteDiffers, fmt.Sprintf("%s might fail to start at %s: %s.", s.Name, site, strings.Join(s.Differences, "; "))
	case len(s.NotCompared) > 0:
		best.State = api.ReasonRemoteUnknown
		best.Text = fmt.Sprintf("Users and same_files were not compared, because %s did not report them. It may be slow to respond or running an older version.", strings.Join(s.NotCompared, " and "))
	}
	return best
}

func (e *bothSites) judgeReplica(k *api.SiteCopy) *api.RemoteReplica {
	r := &api.RemoteReplica{Site: k.Site, Node: k.Node, LagMs: k.AgeMs, NotReady: k.NotReady}
	if k.AgeMs >= 0 {
		r.LagMs += api.Ms(e.age)
	}
	set := func(state, format string, args ...any) {
		r.State, r.Text = state, fmt.Sprintf("The replica on %s at %s ", k.Node, k.Site)+fmt.Sprintf(format, args...)+"."
	}
	lag, spec := r.LagMs.D().Truncate(100*time.Millisecond)+100*time.Millisecond, e.shared.Spec
	cutOff := k.State == "away" || e.silent // a connection outlives its source for some seconds
	switch {
	case k.Silent:
		set(api.ReasonRemoteUnreachable, "is unreachable")
	case k.NoVolumes && k.Unable != "":
		r.State, r.Text = api.ReasonRemoteUnable, fmt.Sprintf("%s at %s cannot take over: %s.", k.Node, k.Site, k.Unable)
	case k.NoVolumes:
		r.State, r.LagMs, r.Text = api.RemoteInSync, 0, fmt.Sprintf("%s at %s can take over. The service has no volumes to replicate.", k.Node, k.Site)
	case k.State == "resync" && k.Unable == "":
		set(api.ReasonRemoteResync, "is being resynchronized%s. Its previous state can still be promoted", percentDone(k.Progress))
	case k.State == "resync" && k.Fed:
		set(api.ReasonRemoteResync, "is still being copied%s, and cannot take over", percentDone(k.Progress))
	case k.State == "resync" || k.State == "unknown":
		set(api.ReasonRemoteResync, "cannot take over: %s", cmp.Or(k.Unable, "it is not ready"))
	case cutOff && k.Unable != "":
		set(api.ReasonRemoteBehind, "is not receiving writes, and cannot take over: %s", k.Unable)
	case cutOff && k.AgeMs >= 0:
		set(api.ReasonRemoteBehind, "is up to %v behind and is not receiving writes%s", lag, because(k.Why))
	case cutOff:
		set(api.ReasonRemoteBehind, "is not receiving writes%s", because(k.Why))
	case k.AgeMs < 0:
		set(api.ReasonRemoteBehind, "has not caught up, and its lag is unknown")
	case k.MaxLagMs > 0 && k.AgeMs > k.MaxLagMs:
		set(api.ReasonRemoteBehind, "is up to %v behind, which exceeds max_lag (%v)", lag, k.MaxLagMs.D())
	case spec.SiteFailover == "automatic" && k.AgeMs.D() > spec.MaxLoss:
		set(api.ReasonRemoteBehind, "is up to %v behind and would not take over automatically, because max_loss is %v", lag, spec.MaxLoss)
	case k.Unable != "":
		set(api.ReasonRemoteUnable, "cannot take over: %s", k.Unable)
	default:
		set(api.RemoteInSync, "is at most %v behind", lag)
	}
	if e.shared.LosesMemory {
		r.Text += " Memory regions are not replicated to " + k.Site + "."
	}
	return r
}

func percentDone(p *api.ResyncProgress) string {
	if p == nil || p.TotalBytes <= 0 || p.LaterVolumes > 0 {
		return ""
	}
	return fmt.Sprintf(" (%d %% done)", p.Percent())
}

func because(why string) string {
	if why == "" {
		return ""
	}
	return ": " + strings.TrimSuffix(why, ".")
}

// ServingHere is what this node reports to the other site about the services that its site holds.
func (b *Reporter) ServingHere() map[string]*api.Serving {
	all := map[string]*api.Serving{}
	var names []string
	for _, s := range b.Cluster.Snapshot().State().Services {
		if s.Lock.Ticket.Other != "" && !s.Lock.Ticket.Elsewhere() {
			names = append(names, s.Name)
		}
	}
	c := b.Cluster.Detail(names...)
	view := c.View()
	_, _, _, quorum := c.Quorum()
	for i := range c.State().Services {
		s := &c.State().Services[i]
		if _, evaluated := c.Look(s.No); !evaluated || s.Lock.Ticket.Elsewhere() {
			continue
		}
		v := reportService(c, view, s, nil)
		if v.Protection == api.ProtectionUnknown { // another node of this site may know
			continue
		}
		out := &api.Serving{Node: b.Self, Quorum: quorum, State: v.State, Protection: v.Protection, Reasons: v.ProtectionReasons, Note: v.Note}
		all[s.Name] = out
		if b.IncidentLog != nil && (v.State != api.StateActive || v.Protection == api.Down) {
			b.IncidentLog.With(func(t *incident.Tracker) { out.DownMs, out.DownExact = t.DownFor(s.Name, time.Now()) })
		}
		if running := b.Local.Service(s.Name); running != nil && v.Active == b.Self {
			r := running.Report(b.Self)
			out.Listens, out.ListensUDP = r.Listens, r.ListensUDP
		}
		if v.Protection != api.Down {
			continue
		}
		switch o := outageOf(b.Self, c, view, s); {
		case o == nil:
		case o.mayRecover:
			out.Recover = o.recoverOn(b.Self)
			out.Recover.Site = v.Site
		case !s.Lock.Ticket.Bars():
			if out.Unblock = o.unblocking(); out.Unblock != nil {
				out.Unblock.Site = v.Site
			} else {
				out.NoForce = o.whyNoForceHere()
			}
		}
	}
	return all
}
