package incident

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// Limits of a node's history.
const (
	MaxIncidents = 200
	MaxAge       = 90 * 24 * time.Hour
	maxOutages   = 5000 // in all incidents together; older incidents keep only their summary
)

const (
	blip        = 5 * time.Second         // a shorter fault without consequences is no incident
	startGrace  = time.Minute             // members and services may take this long to start
	downAfter   = 2500 * time.Millisecond // a service that is down for less may be between two nodes
	statusLag   = time.Second             // a status may show a service as ready for this long after it has failed
	sameFault   = 10 * time.Second        // services that fail on one node within this time share an incident
	relapse     = time.Minute             // a service that fails again within this time continues its incident
	stableAfter = 30 * time.Second        // unless it was served for this long and then fails on another node
	showAtMost  = 24 * time.Hour          // how long the status shows an ended incident that was not acknowledged
	clockStep   = 30 * time.Second        // a status that is older than the previous one by more than this shows that the clock was set back
	maxShown    = 10                      // the status omits older incidents, unless they or their alarms are active
	maxLostKept = 3
)

// Tracker records the incidents that one node observes. It is not safe for concurrent use.
type Tracker struct {
	History   History   // optional; without it, outages are estimated from the statuses
	PastMoves PastMoves // optional

	self    string
	records []*record // in the sequence in which they were opened
	changed bool      // since the last Save

	observed   time.Time
	hadQuorum  bool
	reachable  []string // the nodes that are up and run this version, or none without a quorum
	runs       map[string]uint64
	upgrades   map[string]*upgrade // by node ID
	services   map[string]*known
	readiness  map[string]*outage // by decision, until it reports that the service is ready
	attached   map[Key]*record
	operations []Operation // the recent ones
	journal
	blackout
}

// known is what the tracker remembers about a service.
type known struct {
	partners  []string // its nodes, and its other site
	downSince time.Time
	unserved  time.Time // about when it stopped serving; unlike downSince, this includes restarts in place
	lastFine  time.Time // when it was last seen to be served or stopped
	away      otherSite
	latest    *record // the last incident that affected it
	moved     *record // the last incident in which it failed over
	handover  *Move   // its last move, if a daemon that was stopping made it and no incident has mentioned it yet
}

// NewTracker returns the tracker of a node. saved is the result of an earlier Save, or nil. If it cannot be read,
// the tracker is usable but has no history.
func NewTracker(self string, saved []byte) (*Tracker, error) {
	t := &Tracker{self: self, runs: map[string]uint64{}, services: map[string]*known{}, readiness: map[string]*outage{}, journal: newJournal()}
	t.joined, t.upgrades = map[string]time.Time{}, map[string]*upgrade{}
	var file savedFile
	if saved != nil {
		if err := json.Unmarshal(saved, &file); err != nil {
			return t, err
		}
	}
	t.pending, t.enabled, t.interrupted = file.Events, file.Enabled, slices.Clone(file.Enabled)
	t.records = slices.DeleteFunc(file.Incidents, func(r *record) bool { return r == nil })
	for _, r := range t.records {
		r.Services = slices.DeleteFunc(r.Services, func(o *outage) bool { return o == nil })
		r.byService, r.Interrupted = map[string]*outage{}, r.Interrupted || r.Cleared.IsZero()
		for _, o := range r.Services {
			if k := t.service(o.Name); !k.latest.outageOf(o.Name).isOpen() { // an older incident may have affected it last
				k.latest = r
			}
			r.byService[o.Name] = o
			if o.isOpen() {
				o.Unknown, o.Recorded, o.restored = true, 0, true
			}
		}
	}
	return t, nil
}

type savedFile struct {
	Incidents []*record
	Events    []Event  // not yet in the cluster's log
	Enabled   []string `json:",omitempty"` // see blackout
}

// Save returns what NewTracker needs after a restart, or nil if that has not changed.
func (t *Tracker) Save() ([]byte, error) {
	if !t.changed {
		return nil, nil
	}
	t.changed = false
	return json.Marshal(savedFile{slices.DeleteFunc(slices.Clone(t.records), func(r *record) bool { return !r.Confirmed }), t.pending, t.enabled})
}

// SaveFailed makes the next Save return the state again.
func (t *Tracker) SaveFailed() { t.changed = true }

func (t *Tracker) service(name string) *known {
	if t.services[name] == nil {
		t.services[name] = new(known)
	}
	return t.services[name]
}

// find returns the newest record that matches.
func (t *Tracker) find(match func(*record) bool) *record {
	for _, r := range slices.Backward(t.records) {
		if match(r) {
			return r
		}
	}
	return nil
}

// recent returns the newest record of a cause that persists, or was gone at most d before now.
func (t *Tracker) recent(cause api.Cause, object string, now time.Time, d time.Duration) *record {
	return t.find(func(r *record) bool { return r.Cause == cause && r.Object == object && r.causeWithin(now, d) })
}

func (t *Tracker) persisting(cause api.Cause, object string) *record {
	return t.find(func(r *record) bool { return r.Cause == cause && r.Object == object && r.Cleared.IsZero() })
}

// open starts a record. name goes into its ID.
func (t *Tracker) open(cause api.Cause, object, name string, began, now time.Time) *record {
	r := &record{Cause: cause, Object: object, Severity: alarm.Warn, byService: map[string]*outage{}}
	r.Began, r.Opened, r.progress = began, now, now
	for at := began; r.ID == "" || t.find(func(other *record) bool { return other.ID == r.ID }) != nil; at = at.Add(time.Second) {
		r.ID = newID(cause, name, at)
	}
	if cause == api.CauseQuorum {
		r.Severity = alarm.Crit
	}
	if cause == api.CauseNode {
		t.claimHandovers(r)
	}
	t.records = append(t.records, r)
	return r
}

// Observe takes a status of this node. runs identifies the current run of each member's daemon, as its heartbeats
// state it. A status that is older than the previous one is ignored.
func (t *Tracker) Observe(s *api.Status, runs map[string]uint64) {
	if back := t.observed.Round(0).Sub(s.At.Time); back > clockStep { // Round drops the monotonic reading
		t.rewind(back)
	}
	if s.At.Before(t.observed) || s.Cluster.Votes.Total == 0 { // without votes, the daemon has not loaded the cluster's state
		return
	}
	t.observeCauses(s)
	t.observeRestarts(s, runs)
	if s.Cluster.NotAdmitted == "" && !slices.ContainsFunc(s.Services, awaitsState) {
		t.observeServices(s)
		t.noteEnabled(s)
	}
	t.measureOutages(s.At.Time)
	for _, r := range t.records {
		if r.active() {
			t.noteOperations(r)
			r.specVersion, r.replaceable = s.Cluster.SpecVersion, s.Cluster.Quorum && (r.Cause != api.CauseNode || !hasServices(s, r.Object))
		}
	}
	t.observed = s.At.Time
	t.advance(s.At.Time)
}

// rewind follows a clock that was set back. Otherwise no incident could end or be acknowledged until it has caught up.
func (t *Tracker) rewind(by time.Duration) {
	shift := func(times ...*time.Time) {
		for _, at := range times {
			if !at.IsZero() {
				*at = at.Add(-by).Round(0)
			}
		}
	}
	for _, r := range t.records {
		shift(&r.Began, &r.Opened, &r.Cleared, &r.Ended, &r.AckedAt, &r.Escalated, &r.LastMove, &r.progress)
		for _, o := range r.Services {
			shift(&o.Began, &o.Since, &o.Until, &o.Zero)
		}
		for i := range r.Operations {
			shift(&r.Operations[i].At)
		}
		for i := range r.Timeline {
			shift(&r.Timeline[i].At.Time)
		}
	}
	for _, k := range t.services {
		shift(&k.downSince, &k.unserved, &k.lastFine, &k.away.first, &k.away.last, &k.away.downSince)
	}
	shift(&t.observed)
	t.changed = true
}

func memberCause(m *api.Member) api.Cause {
	if m.Role == "witness" {
		return api.CauseWitness
	}
	return api.CauseNode
}

// observeCauses opens a record for each new fault, and notes which faults are gone.
func (t *Tracker) observeCauses(s *api.Status) {
	now, present := s.At.Time, map[*record]bool{}
	see := func(cause api.Cause, object string, since time.Time, atStart bool) *record {
		r := t.persisting(cause, object)
		if r == nil && !s.Cluster.Quorum && cause != api.CauseQuorum { // it is part of the lost quorum
			return nil
		}
		if r == nil {
			r = t.open(cause, object, object, cmp.Or(since, now), now)
			r.AtStart = atStart
		}
		present[r], r.Observed = true, true
		return r
	}
	if !s.Cluster.Quorum {
		neverSeen := slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.Vote && m.HeardMs < 0 })
		r := see(api.CauseQuorum, t.self, quorumLostAt(s), neverSeen && !t.hadQuorum)
		r.Missing = unreachableVoters(s)
	}
	t.hadQuorum, t.reachable = t.hadQuorum || s.Cluster.Quorum, nil
	self := s.Member(t.self)
	for i := range s.Members {
		m := &s.Members[i]
		if s.Cluster.Quorum && m.Role == "node" && m.State == api.MemberUp && self != nil && m.Version == self.Version { // an older one announces no incidents
			t.reachable = append(t.reachable, m.Name)
		}
		if inMaintenance(s, m) && t.persisting(api.CauseNode, m.Name) == nil { // draining a failed node does not end its incident
			continue
		}
		if isUnreachable(m) && m.Version != "" { // without a version, it has never started
			if r := see(memberCause(m), m.Name, now.Add(-max(0, m.HeardMs.D())), m.HeardMs < 0); r != nil {
				r.ShutDown, r.otherVersion = m.ShutDown, r.otherVersion || runsOtherVersion(s, m) // the log may have its new version before its first heartbeat
			}
		}
	}
	for _, site := range s.Cluster.UnreachableSites {
		see(api.CauseSite, site.Name, site.LastSeen.Time, site.LastSeen.IsZero())
	}
	for _, pair := range s.Cluster.Partitions {
		see(api.CausePartition, pair[0]+"/"+pair[1], now, false)
	}
	for _, r := range t.records {
		if r.Cleared.IsZero() && !present[r] && r.Cause != api.CauseService && !r.Opened.After(now) {
			r.Cleared, t.changed = now, t.changed || r.Confirmed
			r.Removed = (r.Cause == api.CauseNode || r.Cause == api.CauseWitness) && s.Member(r.Object) == nil
		}
	}
}

// quorumLostAt is the last heartbeat of the voter that was lost last. The other nodes date their records in the same
// way, and unlike Cluster.QuorumLostAt it is also correct after this daemon was paused.
func quorumLostAt(s *api.Status) (at time.Time) {
	if votes := s.Cluster.Votes; votes.Total-len(unreachableVoters(s)) >= votes.Needed { // other members can still reach one of them
		return s.Cluster.QuorumLostAt.Time
	}
	for i := range s.Members {
		if m := &s.Members[i]; m.Vote && isUnreachable(m) && m.HeardMs >= 0 && s.At.Add(-m.HeardMs.D()).After(at) {
			at = s.At.Add(-m.HeardMs.D())
		}
	}
	return cmp.Or(at, s.Cluster.QuorumLostAt.Time)
}

// observeRestarts notices a daemon that was restarted, even between two samples.
func (t *Tracker) observeRestarts(s *api.Status, runs map[string]uint64) {
	now := s.At.Time
	for i := range s.Members {
		m := &s.Members[i]
		before, run := t.runs[m.NodeID], runs[m.Name]
		u := t.observeVersion(m, now)
		if run == 0 || run == before {
			continue
		}
		if m.Role == "node" {
			t.NoteRun(m.NodeID, run)
		}
		graceful, upgraded := m.StoppedRun >= before, now.Sub(u.changed).Abs() < blip
		u.restarted = cmp.Or(u.restarted, t.observed, now)
		if !graceful && !upgraded && runsOtherVersion(s, m) && now.Sub(u.restarted).Abs() < blip { // the log has its version only once it is admitted
			continue
		}
		began := u.restarted
		*u = upgrade{version: m.Version}
		if t.runs[m.NodeID] = run; before == 0 {
			continue
		}
		r := t.recent(memberCause(m), m.Name, now, sameFault)
		if r != nil && !r.active() && r.ShutDown != graceful { // that was another restart
			r = nil
		}
		if r == nil && (graceful || upgraded || inMaintenance(s, m)) || upgraded && !r.Confirmed {
			continue
		}
		if q := t.recent(api.CauseQuorum, t.self, now, sameFault); r == nil && q != nil {
			q.note(now, m.Name+" has restarted.")
			continue
		}
		if r == nil {
			r = t.open(memberCause(m), m.Name, m.Name, began, now)
			r.Cleared = now
		}
		r.Restarted, t.changed = true, true
	}
}

func (t *Tracker) observeServices(s *api.Status) {
	now, exists := s.At.Time, make(map[string]bool, len(s.Services))
	for i := range s.Services {
		v := &s.Services[i]
		exists[v.Name] = true
		k, clients := t.service(v.Name), ClientsOf(s, v)
		k.partners = v.Nodes
		if v.Remote != nil {
			k.partners = append(slices.Clone(v.Nodes), v.Remote.Site, v.Site)
		}
		if s.Cluster.Quorum && v.State != api.StateAway {
			t.catchUp(v.Name, v.Epoch)
		}
		o := k.latest.outageOf(v.Name)
		fine := clients == api.ClientsServed || clients == api.ClientsNone
		if fine || v.Protection != api.Down || AwaitsItsTurn(s, v) {
			k.downSince = time.Time{}
		} else if k.downSince.IsZero() {
			k.downSince = now
		}
		if clients != api.ClientsDown {
			k.unserved = time.Time{}
		} else if !v.UnservedSince.IsZero() {
			if k.unserved = v.UnservedSince.Time; o != nil && o.Until.After(k.unserved) { // the earlier part has been counted
				k.unserved = o.Until
			}
		} else if k.unserved.IsZero() {
			k.unserved = now.Add(-min(now.Sub(t.observed), downAfter) / 2) // between this sample and the previous one
		}
		if fine {
			k.lastFine = now
		}
		k.observeOtherSite(v, clients, now)
		if o != nil && !o.isOpen() && now.Sub(o.Until) < blip { // without checks, even a program that exits at once is ready for a moment
			brief := clients != api.ClientsServed
			o.Brief, t.changed = brief, t.changed || brief != o.Brief
		}
		if o.isOpen() && v.State == api.StateAway && o.From != "" && o.From != v.Site && !o.Sites { // only the log of the other site has that move
			o.addLoss(Move{Lost: "unknown here, because site " + v.Site + " took over (see hanode explain " + v.Name + " there)"})
		}
		switch {
		case o != nil && v.State != api.StateAway && (v.Epoch < o.Epoch || now.Before(o.Until)): // a later move is known already
		case o.isOpen() && now.Sub(o.restartedAt).Abs() < statusLag:
		case o.isOpen() && fine:
			t.recover(k.latest, o, v, clients, now)
		case o.isOpen():
			if o.Clients = clients; v.Note != "" && !InTransit(v) && !o.Sites && k.latest.Cause != api.CauseSite {
				o.Note = clip(v.Note)
			}
			if o.blocked = CommitsBlocked(v); v.State == api.StateFailed {
				k.latest.blame(v.Active)
			}
		case !fine:
			t.attribute(s, v, k, clients)
		}
	}
	for _, r := range t.records {
		r.exists = exists
	}
	for name, k := range t.services {
		if exists[name] {
			continue
		}
		if o := k.latest.outageOf(name); o.isOpen() {
			o.Until, o.Clients, o.Note = now, api.ClientsNone, "the service was removed"
		}
		delete(t.services, name)
	}
}

// recover ends an outage. A service that was only out of sight, and has not moved, had none as far as is known.
func (t *Tracker) recover(r *record, o *outage, v *api.Service, clients api.Clients, now time.Time) {
	r.progress, t.changed = now, t.changed || r.Confirmed
	if !r.Blackout && o.Clients == api.ClientsUnknown && o.Decision == "" && o.Earlier == 0 && v.Epoch == o.Epoch {
		r.forget(o.Name)
		return
	}
	o.Until, o.Clients = now, clients
	if v.State == api.StateAway {
		if o.ReportedBy = v.Site; o.Decision == "" {
			o.Note = "site " + v.Site + " owns it"
		}
	}
}

// attribute finds the cause of a service that is not being served, and has no open outage.
func (t *Tracker) attribute(s *api.Status, v *api.Service, k *known, clients api.Clients) {
	now, node := s.At.Time, lastActive(s, v)
	var r *record
	switch {
	case v.State == api.StateAway:
		r, node = t.persisting(api.CauseSite, v.Site), v.Site
	case !s.Cluster.Quorum:
		if r = t.persisting(api.CauseQuorum, t.self); r != nil && r.AtStart && now.Sub(r.Opened) < downAfter { // the daemon may still be connecting
			return
		}
	case isUnreachable(s.Member(node)) && k.away.name == "": // otherwise it is arriving, and did not depend on its previous node here
		r = t.persisting(api.CauseNode, node)
	case CommitsBlocked(v) && len(unreachableNodes(s, v)) > 0:
		r = t.persisting(api.CauseNode, unreachableNodes(s, v)[0])
	case mayServeRemotely(v):
		r = t.persisting(api.CauseSite, v.Remote.Site)
	}
	if first := awaited(s, v); r == nil && first != nil && t.service(first.Name).latest.outageOf(first.Name).isOpen() {
		r = t.service(first.Name).latest
	}
	since := now
	switch {
	case r != nil && (r.Opened.Equal(now) || r.AtStart && r.Cause == api.CauseQuorum):
		since = r.Began
	case r != nil:
	case v.State == api.StateAway || clients != api.ClientsDown: // the site that owns it records its failures
		return
	case v.State == api.StateHeld || Overdue(v) || !k.downSince.IsZero() && now.Sub(k.downSince) >= downAfter:
		since = cmp.Or(k.unserved, now)
		if r = t.recent(api.CauseNode, node, since, downAfter); r != nil && r.Restarted && r.AckedBy == "" && r.Digest == nil && failedOn(s, v) == "" {
			break // its node restarted too quickly to be seen as unreachable
		}
		r = t.serviceIncident(v.Name, failedOn(s, v), since, now)
		r.noteFailure(v.Name, failedOn(s, v), since)
		r.Slow = (r.Slow || len(r.Services) == 0) && (Overdue(v) || v.State == api.StateMoving)
		r.AtStart = !r.Confirmed && (v.Epoch == 0 || InTransit(v))
	default:
		return
	}
	o := t.affect(r, v.Name, node, since, now)
	if r.AtStart && r.Cause != api.CauseService && k.lastFine.IsZero() && clients == api.ClientsDown { // it was down when this daemon started
		o.Bound = api.LowerBound
	}
	o.Epoch, o.Clients, o.Note, o.blocked = v.Epoch, clients, cmp.Or(clip(v.Note), o.Note), CommitsBlocked(v)
}

// serviceIncident returns the incident for a service that failed on a reachable node.
func (t *Tracker) serviceIncident(service, node string, at, now time.Time) *record {
	last := t.service(service).latest
	if o := last.outageOf(service); o != nil && last.AckedBy == "" {
		limit := relapse
		if node != "" && node != o.lastFailedOn() {
			limit = stableAfter
		}
		resumed := cmp.Or(o.To, o.From) == o.From && at.Sub(o.Until) >= statusLag // it worked where it had run before, so the old cause was over
		if since := at.Sub(o.Until); since < blip && !resumed || since < limit && last.Cause == api.CauseService {
			return last
		}
	}
	r := t.find(func(r *record) bool {
		return r.Cause == api.CauseService && r.Object == node && r.AckedBy == "" && r.Digest == nil && at.Sub(r.Began).Abs() <= sameFault
	})
	if r == nil {
		r = t.open(api.CauseService, node, service, at, now)
	}
	return r
}

// affect makes sure that a service has an open outage in an incident.
func (t *Tracker) affect(r *record, service, from string, since, now time.Time) *outage {
	o := r.outageOf(service)
	switch {
	case o == nil:
		o = &outage{Name: service, From: from, Began: since, Since: since, Clients: api.ClientsDown}
		r.Services, r.byService[service] = append(r.Services, o), o
	case !o.isOpen():
		if o.Clients == api.ClientsServed && len(r.Services) <= maxNames { // the milestones have only the latest recovery
			o.Brief = o.Brief || since.Sub(o.Until) < blip
			r.note(o.Until, o.recovery())
		}
		o.reopen(since)
	}
	t.service(service).latest = r
	r.Ended, r.progress, t.changed = time.Time{}, now, t.changed || r.Confirmed
	return o
}

func (t *Tracker) confirm(r *record, now time.Time) {
	if !r.Confirmed {
		r.Confirmed = true
		t.recordIncident(r, Event{At: r.Began, Kind: api.EventIncidentBegan, Object: r.object(), Severity: r.Severity, Topic: r.topic(), Text: "incident " + r.ID + " began: " + r.presentTitle()})
	}
	t.changed = true
}

// advance confirms and ends incidents, and forgets those that were blips.
func (t *Tracker) advance(now time.Time) {
	ended := false
	t.records = slices.DeleteFunc(t.records, func(r *record) bool {
		if !r.active() {
			return false
		}
		age := cmp.Or(r.Cleared, now).Sub(r.Began)
		interrupted := r.Cause == api.CauseService || slices.ContainsFunc(r.Services, func(o *outage) bool { return o.Decision != "" })
		if !r.Confirmed && (age >= startGrace || !r.AtStart && !r.mayBeRestart() && (age >= blip || r.Restarted || interrupted)) {
			t.confirm(r, now)
		}
		if r.Cleared.IsZero() && r.Cause != api.CauseService || slices.ContainsFunc(r.Services, (*outage).isOpen) {
			return false
		}
		r.Ended = r.Cleared
		for _, o := range r.Services {
			if o.Until.After(r.Ended) {
				r.Ended = o.Until
			}
		}
		if r.Ended = cmp.Or(r.Ended, now); r.Cause == api.CauseService {
			r.Cleared = r.Ended
		}
		if !r.Confirmed {
			clear(r.byService)
			return true
		}
		ended, t.changed = true, true
		in := r.view(t.self, now, false)
		t.recordIncident(r, Event{At: r.Ended, Kind: api.EventIncidentEnded, Object: in.Object, Severity: alarm.Info, Topic: r.topic(),
			Text: "incident " + r.ID + " ended: " + sentences(in.Title, in.Summary, in.Lost)})
		return false
	})
	if ended {
		t.prune(now)
	}
}

// prune enforces the limits of the history. It never drops an active incident.
func (t *Tracker) prune(now time.Time) {
	excess := len(t.records) - MaxIncidents
	t.records = slices.DeleteFunc(t.records, func(r *record) bool {
		if r.active() || excess <= 0 && now.Sub(r.Ended) <= MaxAge {
			return false
		}
		excess--
		r.byService, r.Services, r.Confirmed = nil, nil, false
		return true
	})
	kept := 0
	for _, r := range slices.Backward(t.records) {
		if kept += len(r.Services); kept > maxOutages && len(r.Services) > 0 && !r.active() {
			digest := r.view(t.self, now, false)
			r.Digest, r.Services, r.byService = &digest, nil, map[string]*outage{}
		}
	}
	for decision, o := range t.readiness {
		if !o.isOpen() && now.Sub(o.Until) > relapse {
			delete(t.readiness, decision)
		}
	}
}

// List returns the incidents that match, the newest first.
func (t *Tracker) List(q api.IncidentQuery, now time.Time) (out []api.Incident) {
	for _, r := range slices.Backward(t.records) {
		if !r.Confirmed && len(r.alarms) == 0 || !r.active() && now.Sub(r.Ended) > MaxAge || q.Service != "" && r.outageOf(q.Service) == nil {
			continue
		}
		if q.ID == "" || (&api.Incident{ID: r.ID}).HasID(q.ID) {
			out = append(out, r.view(t.self, now, q.Full))
		}
	}
	return out
}

// Current returns the incidents that the status shows.
func (t *Tracker) Current(now time.Time) (out []api.Incident) {
	for _, r := range slices.Backward(t.records) {
		shownFor := newsFor
		if len(r.Services) > 0 {
			shownFor = showAtMost
		}
		if len(r.alarms) > 0 || r.Confirmed && (r.active() || r.AckedBy == "" && now.Sub(r.Ended) < shownFor && len(out) < maxShown) {
			out = append(out, r.view(t.self, now, false))
		}
	}
	return out
}
