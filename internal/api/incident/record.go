package incident

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// record is one node's record of an incident. Its exported fields are saved.
type record struct {
	ID       string
	Cause    api.Cause
	Object   string   // for failed services: their node, which may be unknown
	Missing  []string `json:",omitempty"` // for a lost quorum: the voters that were unreachable
	AlsoOn   []string `json:",omitempty"` // for failed services: the other nodes on which they failed afterwards
	Handover string   `json:",omitempty"` // for a node: a sentence about the services that it handed over as its daemon stopped

	AlreadyDown []string `json:",omitempty"` // for a node: services that failed over from it, and whose outage another incident records
	Reverted    string   `json:",omitempty"` // for failed services: the planned move that was rolled back, as in "drain of a"
	Severity    string
	lifetime
	evidence
	attention
	Services []*outage           `json:",omitempty"`
	Timeline []api.IncidentEntry `json:",omitempty"`
	Digest   *api.Incident       `json:",omitempty"` // replaces Services once they have been dropped to save space

	Operations []Operation `json:",omitempty"` // the last ones before it, and those during it

	byService map[string]*outage

	// As of the latest status.
	specVersion  uint64
	otherVersion bool            // the member does not run this node's version, so it may not announce a shutdown
	replaceable  bool            // member replace would be accepted for Object
	exists       map[string]bool // the services of the cluster; nil: unknown
}

type lifetime struct {
	Began   time.Time // when the fault occurred, as far as that is known
	Opened  time.Time // when this node noticed
	Cleared time.Time `json:",omitzero"` // when the cause was gone
	Ended   time.Time `json:",omitzero"` // when its services were served again, too
}

type evidence struct {
	Confirmed   bool `json:",omitempty"` // it is more than a blip, so it is kept and logged
	AtStart     bool `json:",omitempty"` // it was there from the start of the daemon or the service, which may be all that it is
	Observed    bool `json:",omitempty"` // the cause was in a status, and not only inferred from a failover
	Restarted   bool `json:",omitempty"` // the member's daemon was restarted
	ShutDown    bool `json:",omitempty"` // the member had announced a graceful shutdown
	Removed     bool `json:",omitempty"` // the member did not return, but was removed from the cluster
	Overloaded  bool `json:",omitempty"` // the node handed over its services because it was too slow
	Slow        bool `json:",omitempty"` // its services took too long to start or move, but were not seen to fail
	Blackout    bool `json:",omitempty"` // all nodes were down, from an unknown time before Began
	Interrupted bool `json:",omitempty"` // this daemon was restarted meanwhile, so it does not know the duration
}

// attention is the state of an incident's notification and acknowledgment.
type attention struct {
	AckedBy   string    `json:",omitempty"`
	AckedAt   time.Time `json:",omitzero"`
	Escalated time.Time `json:",omitzero"`  // an earlier acknowledgment does not count
	Urgent    []string  `json:",omitempty"` // the codes that have escalated it
	Notified  bool      `json:",omitempty"`
	LastMove  time.Time `json:",omitzero"`

	alarms   []Alarm
	delivery delivery
	progress time.Time // when a service last joined, moved or became ready
}

// outage is what an incident did to one service. It may have been down several times; Since and Until are the latest.
type outage struct {
	Name, From string
	To         string   `json:",omitempty"`
	Decision   string   `json:",omitempty"`
	Note       string   `json:",omitempty"`
	Lost       []string `json:",omitempty"`
	Epoch      uint64   `json:",omitempty"` // a status with an older one is out of date
	FailedOn   string   `json:",omitempty"` // the node of its latest failure, if it has failed more than once
	Relapses   int      `json:",omitempty"` // how often it went down again after it had recovered
	Clients    api.Clients

	Began, Since time.Time
	Until        time.Time     `json:",omitzero"`
	Earlier      time.Duration `json:",omitempty"` // the sum of the previous times
	Recorded     time.Duration `json:",omitempty"` // all of its downtime according to the availability history; 0: unknown
	Zero         time.Time     `json:",omitzero"`  // what the times of Decision count from
	Measured     bool          `json:",omitempty"` // Since and Until both come from Decision
	Estimated    bool          `json:",omitempty"` // Earlier includes an estimate
	Brief        bool          `json:",omitempty"` // it was not serving shortly after Until, so it may not have served at all
	Sites        bool          `json:",omitempty"` // it has moved between the sites
	Unknown      bool          `json:",omitempty"`
	ReportedBy   string        `json:",omitempty"` // the other site, if Until is only when this node learned of the recovery there
	InPlace      bool          `json:",omitempty"` // a restart in place may have lost data
	Returned     bool          `json:",omitempty"` // its last move was a planned one from the other site
	Bound        api.Bound     `json:",omitempty"` // what an unknown start makes of its length

	movedAt     time.Time // of its last move
	restartedAt time.Time // of its last restart in place
	caughtUp    uint64    // the log has been searched for missed moves up to this epoch
	restored    bool      // it was open when the daemon started, and the log has not been searched yet
	blocked     bool      // see CommitsBlocked
}

func (o *outage) isOpen() bool { return o != nil && o.Until.IsZero() }

func (o *outage) lastFailedOn() string { return cmp.Or(o.FailedOn, o.From) }

// recovery is the entry of the timeline for the end of the latest period of downtime.
func (o *outage) recovery() string {
	switch {
	case o.ReportedBy != "":
		return "Site " + o.ReportedBy + " reported that " + o.Name + " is serving clients."
	case o.Brief && o.To == "":
		return o.Name + " was started."
	case o.Brief:
		return o.Name + " was started on " + o.To + "."
	case o.To == "":
		return o.Name + " is serving clients again."
	}
	return o.Name + " is serving clients again, on " + o.To + "."
}

// reopen starts another period of downtime. It cannot overlap the previous one, although the decisions of a crash loop
// may all count from the first failure.
func (o *outage) reopen(since time.Time) {
	since = slices.MaxFunc([]time.Time{since, o.Since, o.Until}, time.Time.Compare)
	o.Relapses++
	o.Brief, o.Recorded, o.ReportedBy, o.movedAt = false, 0, "", time.Time{}
	o.Earlier += max(0, o.Until.Sub(o.Since))
	o.Estimated = o.Estimated || !o.Measured
	o.Since, o.Until, o.Zero, o.Measured, o.Clients = since, time.Time{}, time.Time{}, false, api.ClientsDown
}

func (o *outage) view(now time.Time) api.IncidentService {
	out := api.IncidentService{Name: o.Name, From: o.From, To: o.To, Decision: o.Decision, Clients: o.Clients, Began: api.At(o.Began), OutageMs: api.NotKnown,
		Lost: strings.Join(o.Lost, "; later, "), Note: o.Note}
	if (!o.Unknown || o.Recorded > 0) && o.Clients != api.ClientsUnknown {
		out.OutageMs, out.Measured = api.Ms(o.Earlier+max(0, cmp.Or(o.Until, now).Sub(o.Since))), o.Measured && !o.Estimated
		if o.Recorded > 0 && (!out.Measured || o.Unknown || o.Relapses > 0) { // the history takes the length of a single move from its decision too
			out.OutageMs, out.Measured = api.Ms(o.Recorded), false
		}
		switch {
		case o.ReportedBy == "":
			out.OutageBound = o.Bound
		case o.Bound == api.LowerBound: // neither end was observed
			out.OutageMs = api.NotKnown
		default:
			out.OutageBound = api.UpperBound
		}
	}
	return out
}

// newID depends only on the fault, so the nodes that observe it usually choose the same one.
func newID(cause api.Cause, object string, began time.Time) string {
	return fmt.Sprintf("I-%s-%03d", began.UTC().Format("20060102-150405"), crc32.ChecksumIEEE([]byte(string(cause)+" "+object))%1000)
}

func (r *record) active() bool { return r.Ended.IsZero() }

// causeWithin reports whether the cause persists, or was gone at most d before now.
func (r *record) causeWithin(now time.Time, d time.Duration) bool {
	return r.Cleared.IsZero() || now.Sub(r.Cleared) <= d
}

func (r *record) outageOf(service string) *outage {
	if r == nil {
		return nil
	}
	return r.byService[service]
}

func (r *record) forget(service string) {
	r.Services = slices.DeleteFunc(r.Services, func(o *outage) bool { return o.Name == service })
	delete(r.byService, service)
}

// maxTimeline bounds the entries that a record stores. The latest entry is always kept.
const maxTimeline = 50

func (r *record) note(at time.Time, text string) {
	r.Timeline = append(r.Timeline[:min(len(r.Timeline), maxTimeline-1)], api.IncidentEntry{At: api.At(at), Text: text})
}

// blame takes evidence that a service of the incident has failed on a node, which may be "".
func (r *record) blame(node string) {
	if r.Cause == api.CauseService && node != "" && (r.Slow || r.Object == "") {
		r.Object, r.Slow = node, false
	}
}

// noteFailure records a further failure of a service that is already part of the incident. Call it before the outage is reopened.
func (r *record) noteFailure(service, node string, at time.Time) {
	o := r.outageOf(service)
	if o == nil || node == "" || o.isOpen() && node == o.lastFailedOn() { // the first failure, or one that is known
		return
	}
	o.FailedOn = node
	if r.Cause == api.CauseService && node != r.Object {
		r.AlsoOn = addOnce(r.AlsoOn, node)
	}
	if len(r.Services) <= maxNames {
		r.note(at, service+" failed on "+node+".")
	}
}

func (r *record) names(match func(*outage) bool) (out []string) {
	for _, o := range r.Services {
		if match == nil || match(o) {
			out = append(out, o.Name)
		}
	}
	return out
}

// remaining is like names, but omits the services that have been removed.
func (r *record) remaining(match func(*outage) bool) []string {
	return slices.DeleteFunc(r.names(match), func(name string) bool { return r.exists != nil && !r.exists[name] })
}

// object is the Object that the API shows.
func (r *record) object() string {
	switch {
	case r.Digest != nil:
		return r.Digest.Object
	case r.Cause == api.CauseService && len(r.Services) > 0 && (len(r.Services) == 1 || r.Object == ""):
		return r.Services[0].Name
	}
	return r.Object
}

// presentTitle describes the cause while it persists.
func (r *record) presentTitle() string {
	switch r.Cause {
	case api.CauseService:
		switch names := r.names(nil); {
		case r.Reverted != "":
			return "The " + r.Reverted + " failed on " + r.Object + " and was rolled back."
		case r.Slow && r.Object == "":
			return services(names) + agree(names, " was", " were") + " down during a move."
		case r.Slow:
			return services(names) + agree(names, " was", " were") + " not ready on " + r.Object + "."
		case r.Object == "":
			return "No node could run " + services(names) + "."
		}
		return services(r.names(nil)) + " failed on " + r.Object + "."
	case api.CauseQuorum:
		if r.Blackout {
			return "All nodes of this cluster restarted after a power loss or crash."
		}
		return noQuorumTitle(r.Object, r.Missing)
	case api.CausePartition:
		return strings.Replace(r.Object, "/", " and ", 1) + " cannot reach each other."
	}
	switch {
	case r.ShutDown:
		return r.subject() + " was shut down."
	case r.Overloaded && !r.Observed:
		return r.subject() + " was overloaded, or its state disk stalled."
	case r.Restarted && !r.Observed:
		return r.subject() + " restarted."
	case r.Cause == api.CauseSite && !r.Observed:
		return r.subject() + " stopped serving."
	case !r.Observed:
		return r.subject() + " stopped responding."
	}
	return r.subject() + " is unreachable."
}

func (r *record) subject() string {
	return map[api.Cause]string{api.CauseWitness: "Witness ", api.CauseSite: "Site "}[r.Cause] + r.Object
}

func (r *record) title() string {
	lasted := " for " + human.Duration(max(0, r.Cleared.Sub(r.Began))) + "."
	if r.Interrupted || r.AtStart {
		lasted = "."
	}
	switch {
	case r.Object != "" && len(r.AlsoOn) > 0:
		return services(r.names(nil)) + " failed on " + list(append([]string{r.Object}, r.AlsoOn...), "and") + "."
	case r.Cleared.IsZero() || r.Cause == api.CauseService || r.Blackout:
		return r.presentTitle()
	case r.Cause == api.CauseQuorum && len(r.Missing) > 0:
		return r.Object + " had no quorum" + lasted + " It could not reach " + list(r.Missing, "or") + "."
	case r.Cause == api.CauseQuorum:
		return r.Object + " had no quorum" + lasted
	case r.Cause == api.CausePartition:
		return strings.Replace(r.Object, "/", " and ", 1) + " could not reach each other" + lasted
	case r.Removed:
		return r.subject() + " was unreachable and has been removed from the cluster."
	case r.ShutDown:
		return r.subject() + " was shut down and has rejoined the cluster."
	case r.Restarted:
		return r.subject() + " restarted and has rejoined the cluster."
	case !r.Observed:
		return r.presentTitle()
	}
	return r.subject() + " was unreachable" + lasted
}

// view is the incident as the API shows it.
func (r *record) view(self string, now time.Time, full bool) api.Incident {
	in := api.Incident{ID: r.ID, Cause: r.Cause, Object: r.object(), Began: api.At(r.Began), Ended: api.At(r.Ended), RecordedBy: []string{self}}
	if r.Digest != nil {
		in = *r.Digest
	} else {
		in.Title = r.title()
		for _, o := range r.Services {
			in.Services = append(in.Services, o.view(now))
		}
		in.Unserved = r.unserved()
		r.summarize(&in)
	}
	in.Severity, in.AckedBy, in.AckedAt = r.Severity, r.AckedBy, api.At(r.AckedAt)
	in.Alarms, in.Actions = countAlarms(r.alarms), r.actions()
	if !full {
		in.Services = nil
		return in
	}
	in.Timeline = append(r.milestones(), r.Timeline...)
	slices.SortStableFunc(in.Timeline, func(a, b api.IncidentEntry) int { return a.At.Compare(b.At.Time) })
	slices.SortStableFunc(in.Services, func(a, b api.IncidentService) int { // the worst first
		return cmp.Or(compareBool(stillDown(b), stillDown(a)), cmp.Compare(b.OutageMs, a.OutageMs))
	})
	return in
}

func stillDown(v api.IncidentService) bool {
	return v.Clients != api.ClientsServed && v.Clients != api.ClientsNone
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// summarize says what moved, for how long services were down, and what was lost.
func (r *record) summarize(in *api.Incident) {
	var moved, targets, down, blocked, unknown, recovered []string
	var longest *api.IncidentService
	allKnown := true
	for i := range in.Services {
		v := &in.Services[i]
		if v.To != "" && v.To != v.From && !r.Services[i].Returned {
			moved, targets = append(moved, v.Name), addOnce(targets, v.To)
		}
		switch {
		case v.Clients == api.ClientsDown && r.Services[i].blocked:
			blocked = append(blocked, v.Name)
		case v.Clients == api.ClientsDown:
			down = append(down, v.Name)
		case v.Clients == api.ClientsUnknown:
			unknown = append(unknown, v.Name)
		default:
			recovered = append(recovered, v.Name)
		}
		if allKnown = allKnown && v.OutageMs >= 0; longest == nil || v.OutageMs > longest.OutageMs {
			longest = v
		}
	}
	in.Affected, in.Down, in.LongestOutageMs = len(in.Services), len(down)+len(blocked)+len(unknown), api.NotKnown
	if longest != nil && allKnown {
		if slices.ContainsFunc(in.Services, func(v api.IncidentService) bool { return v.OutageBound == api.LowerBound }) { // that one may be the longest
			longest = new(*longest)
			longest.OutageBound = api.LowerBound
		}
		in.LongestOutageMs, in.LongestOutageBound = longest.OutageMs, longest.OutageBound
	}
	text := []string{r.Handover, failedOver(moved, targets)}
	if earlier := r.AlreadyDown; len(earlier) > 0 {
		also := ""
		if len(in.Services) > 0 {
			also = "In addition, "
		}
		text = append(text, also+services(earlier)+agree(earlier, " was", " were")+" already down, and failed over.")
	}
	if back := r.names(func(o *outage) bool { return o.Returned }); len(back) > 0 {
		text = append(text, services(back)+" returned from the other site.")
	}
	if r.Cause == api.CauseService && (r.LastMove.IsZero() || r.Reverted != "") && len(moved) > 0 { // all moves were planned
		text[1] = services(moved) + " moved to " + list(targets, "and") + "."
	}
	if len(down) > 0 {
		text = append(text, services(down)+agree(down, " is", " are")+" still down.")
	}
	if len(blocked) > 0 {
		text = append(text, "Commits of "+services(blocked)+" are still blocked.")
	}
	if len(unknown) > 0 {
		text = append(text, services(unknown)+" may be down.")
	}
	counted := "."
	if r.Cause == api.CauseService && !r.Slow && r.Reverted == "" { // clients may have been affected earlier, for example while a check was timing out
		counted = " after the failure was detected."
	} else if r.Cause == api.CauseSite && r.Observed && !r.LastMove.IsZero() {
		counted = ", or less if " + r.Object + " served clients while it was unreachable."
		if in.LongestOutageBound == api.LowerBound {
			counted = ", unless " + r.Object + " served clients while it was unreachable. The start of the outage is unknown."
		} else if in.LongestOutageBound == api.UpperBound {
			counted = ". Site " + r.Object + " may have served clients while it was unreachable."
		}
	}
	switch {
	case longest == nil && (r.Handover != "" || len(r.AlreadyDown) > 0):
		text = append(text, "No other service was moved or seen to be down.")
	case longest == nil:
		text = append(text, "No service was moved or seen to be down.")
	case in.Down > 0:
	case !allKnown:
		text = append(text, "The length of the outage is unknown.")
	case len(recovered) == 1 && r.Services[0].Relapses > 0:
		counted = strings.Replace(counted, "failure was", "failures were", 1)
		text = append(text, fmt.Sprintf("%s was down %d times, for a total of %s%s", longest.Name, r.Services[0].Relapses+1, Outage(*longest), counted))
	case len(recovered) == 1:
		text = append(text, longest.Name+" was down for "+Outage(*longest)+counted)
	default:
		text = append(text, "The longest of "+fmt.Sprint(len(recovered))+" outages lasted "+Outage(*longest)+counted)
	}
	in.Summary = sentences(append(text, r.suspectSentence())...)
	in.Lost = lossOf(in.Services)
}

// lossOf says what the services have lost. It names them unless one result applies to all.
func lossOf(all []api.IncidentService) string {
	var losses, pending []string
	lostBy := map[string][]string{}
	for _, v := range all {
		if lost := LostText(v); lost != "" {
			losses, lostBy[lost] = addOnce(losses, lost), append(lostBy[lost], v.Name)
		} else if stillDown(v) {
			pending = append(pending, v.Name)
		}
	}
	if len(losses) == 0 {
		return ""
	}
	if len(lostBy[losses[0]]) < len(all) {
		for i, lost := range losses {
			losses[i] = strings.TrimSuffix(lost, ".") + " (" + services(lostBy[lost]) + ")"
		}
	}
	if len(losses) > maxNames {
		losses = []string{"see the result for each service"}
	}
	if len(pending) > 0 {
		losses = append(losses, "not known yet ("+services(pending)+")")
	}
	return "Data lost: " + period(strings.Join(losses, "; "))
}

// LongestOutage is the length that a list of incidents shows.
func LongestOutage(in *api.Incident) string {
	return Outage(api.IncidentService{OutageMs: in.LongestOutageMs, OutageBound: in.LongestOutageBound, Measured: true})
}

// Outage says for how long a service was down, and marks an estimate or a bound as one.
func Outage(v api.IncidentService) string {
	switch {
	case v.OutageMs < 0:
		return "unknown"
	case v.OutageBound == api.LowerBound:
		return "at least " + human.Duration(v.OutageMs.D())
	case v.OutageBound == api.UpperBound:
		return "up to " + human.Duration(v.OutageMs.D())
	case v.Measured:
		return human.Duration(v.OutageMs.D())
	case v.OutageMs.D() >= 10*time.Second: // the same number as in the list of incidents
		return "about " + human.Duration(v.OutageMs.D())
	}
	return "about " + human.Duration(max(time.Second, v.OutageMs.D().Round(time.Second)))
}

// milestones are the entries of the timeline that follow from the cause and the services.
func (r *record) milestones() (out []api.IncidentEntry) {
	add := func(at time.Time, text string) {
		if !at.IsZero() {
			out = append(out, api.IncidentEntry{At: api.At(at), Text: text})
		}
	}
	if r.Digest != nil {
		add(r.Began, r.Digest.Title)
	} else if r.Reverted != "" { // the rollback has its own entry
		add(r.Began, services(r.names(nil))+" stopped serving clients.")
	} else {
		add(r.Began, r.presentTitle())
	}
	for _, op := range r.Operations {
		add(op.At, period(op.Text))
	}
	back := slices.DeleteFunc(slices.Clone(r.Services), func(o *outage) bool { return o.Clients != api.ClientsServed })
	slices.SortStableFunc(back, func(a, b *outage) int { return a.Until.Compare(b.Until) })
	for i, o := range back {
		switch text := o.recovery(); {
		case len(back) <= maxNames:
			add(o.Until, text)
		case i == 0:
			add(o.Until, text+" It is the first to recover.")
		case i == len(back)-1:
			add(o.Until, fmt.Sprintf("%s %d of %d services have recovered.", text, len(back), len(r.Services)))
		}
	}
	switch {
	case r.Cause == api.CauseQuorum:
		add(r.Cleared, "The quorum is restored.")
	case r.Cause == api.CausePartition:
		add(r.Cleared, "The partition has ended.")
	case r.Removed:
		add(r.Cleared, r.subject()+" was removed from the cluster.")
	case r.Observed:
		add(r.Cleared, r.subject()+" is reachable again.")
	}
	add(r.Ended, "The incident has ended.")
	return out
}

// actions says what to do about the cause, and then about consequences that do not end with it.
func (r *record) actions() (out []string) {
	persists := r.Cleared.IsZero()
	switch {
	case r.Cause == api.CauseService && len(r.Services) > 0:
		out = addOnce(out, instruction(strings.TrimSuffix(r.revertRemedy(), "; ")))
		if names := append(r.names((*outage).isOpen), r.remaining(nil)...); len(names) > 0 {
			out = append(out, explainService(names[0]))
		}
	case r.Cause == api.CauseService:
	case r.Blackout:
		out = append(out, "Look for the cause in the system logs of the nodes.")
	case r.Cause == api.CauseQuorum && persists:
		return []string{restoreQuorum(r.Missing)}
	case r.Cause == api.CauseQuorum:
		out = append(out, "Find out why "+r.Object+" could not reach "+cmp.Or(list(r.Missing, "and"), "a majority")+".")
	case r.Cause == api.CausePartition && persists:
		a, b, _ := strings.Cut(r.Object, "/")
		out = append(out, checkPartition(a, b))
	case r.Cause == api.CausePartition:
	case r.Cause == api.CauseSite && persists:
		out = append(out, checkSite(r.Object))
	case r.Cause == api.CauseSite:
		out = append(out, "Check the replicas with hanode site status.")
	case r.Removed, r.ShutDown && !persists:
	case r.ShutDown:
		out = append(out, startMembers([]string{r.Object}))
	case persists:
		out = append(out, checkMembers([]string{r.Object}))
		if r.replaceable {
			out = append(out, "If it is permanently lost, run "+api.OpMemberReplace.Command(api.MemberRequest{Name: r.Object}).String()+".")
		}
	default:
		out = append(out, "Look for the cause in the system log of "+r.Object+".")
	}
	if names := r.remaining(func(o *outage) bool { return o.InPlace }); len(names) > 0 {
		out = append(out, "Check the data of "+list(names, "and")+". If a program does not save every write, set on_failure { restarts = 0 } so that it fails over instead.")
	}
	var codes []string
	for i := range r.alarms {
		if a := &r.alarms[i]; a.urgent() && !a.namesCause() && !slices.Contains(codes, a.Code) && a.Code != alarm.MoreAlarms.Code {
			codes, out = append(codes, a.Code), addOnce(out, instruction(strings.TrimPrefix(a.Remedy, r.revertRemedy())))
		}
	}
	if moved := r.remaining(func(o *outage) bool { return o.To != "" && o.To != o.From && !o.Sites }); len(moved) > 0 && !r.active() && !r.Removed && r.Cause != api.CauseSite && r.Reverted == "" {
		out = append(out, "To move "+services(moved)+" back, run hanode failback "+agree(moved, moved[0], "--all")+".")
	}
	return out
}
