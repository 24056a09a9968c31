package report

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/operate/desk"
)

func (b *Reporter) Status(ctx context.Context, q api.StatusQuery) (*api.Status, error) {
	st := &api.Status{At: api.At(time.Now()), Node: b.Self, Source: api.SourceLive}
	var runs map[string]uint64
	err := b.Member.On(func(c *decide.Core) {
		b.status(c, st)
		runs = runsOf(c)
	})
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	b.withoutQuorum(&st.Cluster)
	if q.Local || !st.Cluster.Quorum {
		st.Source = api.SourceLocal
	}
	var survey *siteSurvey
	twoSites := slices.ContainsFunc(st.Services, func(v api.Service) bool { return v.Site != "" })
	if twoSites && !q.Local {
		survey = b.surveys.start()
	}
	b.links(st)
	b.health(st)
	for i := range st.Services {
		b.ofThisNode(&st.Services[i])
	}
	addVerifyFailures(st, b.BlockingFailures())
	b.addArchives(st, nil)
	b.alarms(st)
	if st.Cluster.NotAdmitted != "" {
		st.Cluster.NotAdmitted = whyNotAdmitted(st)
	}
	var others map[string]*api.Status
	if !q.Local {
		others = b.addOtherNodes(ctx, st)
	}
	if survey != nil {
		survey.await(ctx, surveyWait)
	}
	var sites map[string]*bothSites
	if twoSites {
		sites = b.sitesOf()
		st.Cluster.UnreachableSites = b.unreachableSites(sites)
	}
	for i := range st.Services {
		v := &st.Services[i]
		addFullVolume(v, st.Alarms)
		if e := sites[v.Name]; e != nil && v.Site == e.shared.Holder {
			e.cover(v)
		} else if v.Site != "" && v.State != api.StateStopped && v.Protection == api.Protected { // it has just changed sites
			v.Protection = api.Degraded
		}
		if worse(v.Protection, st.Cluster.Protection) {
			st.Cluster.Protection = v.Protection
		}
	}
	b.addRemedies(ctx, st, sites, q.Local)
	b.addIncidents(st, runs, others)
	return st, nil
}

// addOtherNodes adds what only the other nodes of this site know, and returns their answers.
func (b *Reporter) addOtherNodes(ctx context.Context, st *api.Status) map[string]*api.Status {
	others := b.otherVolumes(ctx, st)
	b.addArchives(st, others)
	for _, m := range st.Members {
		alarmsOf(st, m.Name, others[m.Name])
	}
	for i := range st.Services {
		if sv := &st.Services[i]; sv.Note == "" && sv.Active != "" {
			if o := others[sv.Active]; o != nil && o.Service(sv.Name) != nil && sv.State == api.StateFailed {
				sv.Note = o.Service(sv.Name).Note
			}
		}
	}
	return others
}

// alarmsOf adds the alarms that stand on another node, and says which one told them. What several tell is shown once.
func alarmsOf(st *api.Status, node string, other *api.Status) {
	if other == nil {
		return
	}
	for _, a := range other.Alarms {
		a.Text, a.Remedy = saidBy(node, a.Text), saidBy(node, a.Remedy)
		if a.Member != "" && a.Member != node || slices.ContainsFunc(st.Alarms, func(have api.Alarm) bool {
			return have.Code == a.Code && have.Object == a.Object && (have.Text == a.Text || alarm.OfMember(a.Code))
		}) {
			continue
		}
		a.Member = node
		st.Alarms = append(st.Alarms, a)
	}
}

// saidBy names another node wherever its text refers to itself. The reader would take "this node" for the local one.
// What follows a colon is left unchanged, because it can be a quotation from any node or program.
func saidBy(node, text string) string {
	own, _, _ := strings.Cut(text, ": ")
	return strings.NewReplacer("this node", "node "+node, "this member", "member "+node).Replace(own) + text[len(own):]
}

func (b *Reporter) alarms(st *api.Status) {
	acks := member.Ask(b.Member, desk.AcksOf)
	for _, a := range b.Cfg.Alarms() {
		if !a.Listed {
			continue
		}
		out := api.Alarm{Code: a.Code, Severity: a.Severity, Object: a.Object, Since: api.At(a.Since), Text: a.Text, Remedy: a.Remedy, Member: b.Self}
		for _, k := range acks {
			if k.Covers(a.Code, a.Object, a.Since) {
				out.AckedBy = k.Who
			}
		}
		st.Alarms = append(st.Alarms, out)
	}
}

// status runs on the loop.
func (b *Reporter) status(c *decide.Core, out *api.Status) {
	s := c.State()
	view := c.View(b.Member.Now(), time.Now().UnixMilli())
	t := s.Timing()
	out.Cluster = api.Cluster{Name: s.Name, ID: s.ClusterID, Protection: api.Protected, Profile: t.Profile, LeaseMs: api.Ms(t.TTL), SpecVersion: s.Spec.N, FeatureLevel: s.FeatureLevel}
	if n := c.Leader(); n != 0 {
		out.Cluster.Leader = s.MemberName(n)
	}
	heard, total, needed, ok := c.Quorum()
	out.Cluster.Votes = api.Votes{Heard: heard, Total: total, Needed: needed}
	out.Cluster.Quorum = ok
	if total < 3 {
		out.Cluster.Protection = api.Degraded // whatever runs, or nothing: the loss of any member stops all
	}
	for i := range s.Members {
		if m := &s.Members[i]; !m.Removed {
			out.Members = append(out.Members, b.MemberStatus(c, m))
		}
	}
	if !ok {
		out.Cluster.Protection, out.Cluster.Awaiting = api.Degraded, Awaiting(c, needed, total)
		out.Cluster.QuorumLostAt = api.At(out.At.Add(-c.QuorumLost(b.Member.Now())).Round(100 * time.Millisecond))
	} else if !c.Joined() {
		out.Cluster.Protection, out.Cluster.NotAdmitted = api.Degraded, notAdmitted
	}
	out.Cluster.Partitions = partitionsOf(view)
	for i := range s.Services {
		sv := b.ServiceStatus(c, view, &s.Services[i])
		if lost := out.Cluster.QuorumLostAt; sv.State == api.StateFailed && sv.Active == "" && lost.After(sv.Since.Time) {
			sv.Since = lost
		}
		siteOfService(s, &s.Services[i], &sv)
		addInSync(s, &s.Services[i], &sv)
		out.Services = append(out.Services, sv)
	}
}

// Awaiting says whom a group without a quorum waits for, and how many.
func Awaiting(c *decide.Core, needed, total int) string {
	return fmt.Sprintf("%s (%d of %d votes needed)", missing(c), needed, total)
}

// missing are the voters that are not heard: any of them may bring the quorum back.
func missing(c *decide.Core) string {
	var names []string
	for i := range c.State().Members {
		m := &c.State().Members[i]
		if !m.Removed && c.State().Group.IsVoter(m.No) && m.No != c.Self() && !c.Alive(m.No) {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, " or ")
}

func worse(a, b string) bool {
	rank := map[string]int{api.Protected: 0, api.Degraded: 1, api.Down: 2}
	return rank[a] > rank[b]
}

func (b *Reporter) MemberStatus(c *decide.Core, m *state.Member) api.Member {
	out := api.Member{Name: m.Name, Role: m.Role.String(), Site: m.Site, State: api.MemberUp, Vote: c.State().Group.IsVoter(m.No), Leader: c.Leader() == m.No,
		Version: m.Version, NodeID: m.ID.String()}
	if len(m.Addrs) > 0 {
		out.Advertise, out.ReachedAt = m.Addrs[0], member.LocationOf(m).PublicOf(m.Addrs[0])
	}
	age := c.Age(m.No)
	out.HeardMs = api.Ms(age)
	switch {
	case m.No == c.Self():
		out.HeardMs = 0
	case age == plan.Never:
		out.HeardMs, out.State = api.Ms(-time.Millisecond), api.MemberSilent
	case age >= c.State().Timing().Kick:
		out.State = api.MemberSilent
	}
	if out.State == api.MemberUp {
		switch {
		case m.Drained && b.HoldsAny(c, m.No):
			out.State = api.MemberDraining
		case m.Drained:
			out.State = api.MemberDrained
		case !out.Vote && (c.State().Group.Admission(m.No).Inc == 0 || !member.HasItsVoters(c.State())):
			out.State = api.MemberJoining
		}
	}
	if m.Drained {
		out.Operator = &api.OperatorState{State: "drained", By: m.Who}
	}
	return out
}

func (b *Reporter) HoldsAny(c *decide.Core, n cluster.MemberNo) bool {
	for i := range c.State().Services {
		if s := &c.State().Services[i]; s.Lock.Holder.Node == n && !s.Stopped {
			return true
		}
	}
	return false
}

// notServed is the outlook of a service that is down although no node that could serve it is missing.
const notServed = "DOWN: no active node"

// ServiceStatus tells of one service what the log and the beats say.
func (b *Reporter) ServiceStatus(c *decide.Core, view *plan.View, s *state.Service) api.Service {
	look, _ := c.Look(view, s.No)
	out := api.Service{Name: s.Name, Epoch: uint64(s.Lock.Epoch), Since: desk.Stamp(s.Since)}
	f, o := look.Facts, look.Outlook
	if f == nil || f.Spec == nil {
		return out
	}
	out.Run, out.Nodes = f.Spec.Run, f.Spec.Nodes
	out.Group, out.GroupMembers = f.Spec.Group, cluster.NamesOf(c.State().Compiled().Members(f.Spec.Group))
	if f.Spec.Run == "everywhere" {
		b.serviceEverywhere(c, view, s, f, &out)
		return out
	}
	h := s.Lock.Holder
	holder := view.Member(h.Node)
	rep := f.Reports[h.Node]
	alive := holder != nil && holder.Inc == h.Inc && !view.Silent(h.Node) && !f.Released && !view.Idle(f)
	out.State = serviceState(s, look, alive)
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
			out.LeaseRemainingMs = api.Ms(look.Deadline.Sub(b.Member.Now()))
		}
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
	if o.Spent {
		out.SetOutlook(api.OutlookHeld, api.HeldAfter(f.Moves, c.State().Compiled().FailoversWithin))
	}
	_, total, _, quorum := c.Quorum()
	isolated := !alive && !quorum && out.State != api.StateHeld && out.State != api.StateStopped && missing(c) != ""
	out.Protection = api.Degraded
	switch {
	case out.State == api.StateStopped:
		out.Protection, out.ProtectionReasons = api.Protected, nil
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
		out.ProtectionReasons = slices.DeleteFunc(out.ProtectionReasons, func(r string) bool { return r == api.ReasonNoSpareVote })
		if !witnessVotes(c.State()) { // none is lost that has never been there
			out.ProtectionReasons = slices.DeleteFunc(out.ProtectionReasons, func(r string) bool { return r == api.ReasonWitnessLost })
		}
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonOneVote)
		out.SetOutlook(api.OutlookDown, api.DownUntil(out.Active))
	case o.Protected && quorum && out.StandbyState == "ready" && out.State == api.StateActive:
		out.Protection = api.Protected
	}
	if out.Protection == api.Degraded && len(out.ProtectionReasons) == 0 && !o.Protected { // of a protected one that is not ready, the state and the note tell why
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonNoStandby)
	}
	flapping, down := service.Flaps(c.State(), s, f.Since, rep.Ready && rep.Serving, gaveUp)
	// One that has gone as often as it may stays: its node speaks of it.
	if down = down && !view.Spent(f) && out.State != api.StateHeld && out.State != api.StateStopping; down {
		out.State, out.Protection = api.StateFailed, api.Down
		out.SetOutlook(api.OutlookFailsEverywhere, "DOWN: fails on every node")
	}
	b.operator(&out, s)
	later(&out, s)
	addJobs(&out, c.State(), s)
	for _, v := range f.Spec.VIPs {
		id := api.Identity{Address: v.Prefix.String(), Interface: v.Interface, State: map[bool]string{true: "announced", false: "absent"}[alive]}
		if mac := s.MACOf(&v); !mac.IsZero() {
			id.MAC = mac.String()
		}
		out.Identity = append(out.Identity, id)
	}
	if d := b.Cfg.Moves.Last(c.State(), s); d != nil {
		out.LastMove = &api.LastMove{Decision: desk.DecisionID(d.ID), Kind: d.Kind, From: d.From, To: d.To, At: desk.Stamp(d.At), OutageMs: desk.MillisOr(d.OutageMs), ReadyMs: desk.MillisOr(d.ReadyMs), ReadyBy: s.Name, Reason: d.Sentence}
	}
	switch {
	case down:
		out.Note = flapping.String()
	case out.State == api.StateFailed && alive: // its node knows why
	case isolated:
		out.Note = withoutQuorumText(view, f)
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
		out.Note = spentText(s, c.State().Compiled())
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
	return out
}

// withoutQuorumText says what a node without a quorum knows of a service that no reachable node is running.
func withoutQuorumText(view *plan.View, f *plan.Service) string {
	if h := view.Member(f.Lock.Holder.Node); f.Lock.Sticky && h != nil && view.Silent(h.No) {
		return fmt.Sprintf("the service is pinned to %[1]s because the witness was lost, and may still be running there. It does not fail over when the quorum returns, so bring back %[1]s", h.Name)
	}
	var unreachable []string
	for _, m := range view.Members {
		if m.No != view.Self && view.Silent(m.No) && slices.Contains(f.Spec.Nodes, m.Name) {
			unreachable = append(unreachable, m.Name)
		}
	}
	const text = "this node has no quorum and cannot start the service"
	if len(unreachable) == 0 {
		return text
	}
	return text + ". It may be running on " + strings.Join(unreachable, " or ") + ", so run hanode status there"
}

// spentText says of a service that has failed over as often as it may what that means, and when it ends.
func spentText(s *state.Service, spec *cluster.Spec) string {
	until := ""
	if n := len(s.Moves) - spec.MaxFailovers; n >= 0 && n < len(s.Moves) {
		until = " The limit resets automatically at " + time.UnixMilli(s.Moves[n]).Add(spec.FailoversWithin).Format("15:04:05 MST") + "."
	}
	return fmt.Sprintf("Failover limit reached (%d within %s). The service is running, but the next failure will leave it down.%s To reset it now, run hanode service clear %s", spec.MaxFailovers, incident.Duration(spec.FailoversWithin), until, s.Name)
}

func witnessVotes(s *state.State) bool {
	return slices.ContainsFunc(s.Members, func(m state.Member) bool {
		return !m.Removed && m.Role == cluster.RoleWitness && s.Group.IsVoter(m.No)
	})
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

func (b *Reporter) operator(out *api.Service, s *state.Service) {
	switch {
	case s.Lock.Held:
		out.Operator = &api.OperatorState{State: "held", Reason: s.HeldWhy}
	case s.Stopped:
		out.Operator = &api.OperatorState{State: "stopped", By: s.StoppedBy}
	case s.PausedUntil > time.Now().UnixMilli():
		out.PausedUntil = desk.Stamp(s.PausedUntil)
		out.Operator = &api.OperatorState{State: "paused", By: s.PausedBy, Until: desk.Stamp(s.PausedUntil)}
	}
}

// ofThisNode adds what only this node knows.
func (b *Reporter) ofThisNode(out *api.Service) {
	if s := b.Cfg.Services.Service(out.Name); s != nil {
		s.Describe(out, b.Self)
		if out.State != api.StateAway { // site status tells of its copies
			b.volumesOf(out, s)
		}
	}
	if out.Site != "" && out.Protection == api.Down {
		out.Note = cmp.Or(b.Cfg.Tickets.Standing(out.Name).Waits, out.Note)
	}
	if out.Note == "" && b.Cfg.Services.BeingMade(out.Name) {
		out.Note = "the service is being restarted on " + b.Self + " to apply a spec change"
	}
	if out.Note == "" && out.State == api.StateFailed && out.Active == b.Self {
		out.Note = b.Cfg.Services.Unmade(out.Name)
	}
}

func (b *Reporter) links(st *api.Status) {
	ls := b.Member.Mesh().Links()
	for i := range st.Members {
		for _, l := range ls {
			if l.Peer.String() == st.Members[i].NodeID {
				state := "down"
				if l.Up {
					state = "up"
				}
				st.Members[i].Links = append(st.Members[i].Links, api.Link{Address: l.Via.String(), From: l.Local.String(), RTTMs: api.Ms(l.RTT), State: state})
			}
		}
	}
}

func (b *Reporter) Alarms(ctx context.Context) ([]api.Alarm, error) {
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	return st.Alarms, nil
}

func (b *Reporter) Leader(context.Context) (*api.Leadership, error) {
	out := &api.Leadership{}
	_, _, out.Term = b.Member.Group().Leader()
	err := b.Member.On(func(c *decide.Core) {
		if n := c.Leader(); n != 0 {
			out.Leader = c.State().MemberName(n)
		}
	})
	return out, err
}

// health adds to the status what the members say of themselves.
func (b *Reporter) health(st *api.Status) {
	all := b.Member.Health()
	_ = b.Member.On(func(c *decide.Core) {
		for _, h := range all {
			if m := st.Member(c.State().MemberName(h.Member)); m != nil && h.Known {
				m.ClockOffsetMs = api.Ms(h.ClockOffset)
			}
		}
	})
}

// later adds to the status what is wanted at a time, or for a time.
func later(out *api.Service, s *state.Service) {
	now := time.Now().UnixMilli()
	for _, a := range s.Avoids {
		if a.Until == 0 || a.Until > now {
			out.Avoids = append(out.Avoids, api.Avoided{Node: a.Node, Until: desk.Stamp(a.Until), By: a.Who})
		}
	}
	if a := s.Appointment; a != nil {
		out.SwitchoverAt = &api.Arranged{At: desk.Stamp(a.At), To: a.To, By: a.Who, Reason: a.Reason, Missed: a.Missed}
	}
}

func (b *Reporter) Members(ctx context.Context) ([]api.Member, error) {
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	return st.Members, nil
}
