// Package plan decides what is to become of each service: observations, agreed state and policy in; moves and reasons out.
//
// It is pure: no clock, no I/O, no goroutine; the same view gives the same verdict, so that any decision can be replayed from what was
// recorded with it. It never makes anything safe: that two members are never active is the business of cluster/lock and cluster/lease, which
// refuse what plan may wrongly propose. It decides only what is wise.
package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/base/human"
)

// Never is the age of a member that was not heard since the observer started.
const Never = time.Duration(1<<62 - 1)

// Member is what the deciding member knows of another one, or of itself.
type Member struct {
	No      cluster.MemberNo
	Name    string
	Role    cluster.Role
	Inc     cluster.Incarnation // the admitted one
	Age     time.Duration       // since anybody heard it; 0 for oneself
	Own     time.Duration       // since the deciding member itself heard it
	Drained bool
	Leaving bool              // its daemon is shutting down
	Deaf    bool              // it is heard, and hears no majority of the voters itself: no lease can be renewed there
	Fresh   bool              // its present run began a moment ago: what is known of it is not all yet, or is of the run before
	Cut     cluster.MemberSet // whom it does not hear, or who do not hear it, though they live; only where Outlook is asked
	BeatAge time.Duration     // of its reports; it exceeds Own if only smaller frames arrive; only where Outlook is asked
}

// Report is what a node says of a service on itself, in its beats.
type Report struct {
	Ready     bool // its processes run (hot), or nothing stands against starting them: the node has looked at what they need
	Unhealthy bool // something that it needs is missing there, or its processes or checks have failed there of late
	Serving   bool // holds Epoch and has not ended its tenure
	NoTicket  bool // its time from the arbiter has run out
	Epoch     cluster.Epoch

	WasReady   bool // it is not ready, but was until the service failed (see Readiness); only if KeepsOwnState
	FenceDoubt bool // it cannot be sure to fence the service
	Replica    cluster.ReplicaState
	OpenError  string // why the replica cannot be opened; heartbeats do not carry it

	CheckFailed bool // the active node is not ready because of a check, and not because a process has exited or was stopped
	Unverified  bool // the verification of this standby has no result yet; no decision depends on it

	VerifyFailed bool // the verification of this standby has found that a start would probably fail
	DiskStalled  bool // the disk of its replica is keeping a request waiting

	PingFails bool // a check of the network fails there; set on a standby only if nothing else makes it unhealthy
}

// Service is everything that is known of one service.
type Service struct {
	No       cluster.ServiceNo
	Name     string
	Spec     *cluster.ServiceSpec
	Lock     *lock.Service
	Stopped  bool
	Paused   bool
	Avoids   cluster.MemberSet // nodes that an operator keeps it off
	HeldWhy  string
	Moves    int                         // automatic failovers within the damping window
	Reports  map[cluster.MemberNo]Report // of the members that were heard of late
	Since    time.Duration               // since this member learned of the present epoch
	Released bool                        // the holder has released its epoch
	Target   cluster.MemberNo            // the member that the Release names; 0: none
	Kind     string                      // what the Release is for: switchover, failover, failback, drain, restart (it stays where it is), stop; empty: fenced
	Why      string                      // the releasing side's reason
	By       string                      // who ordered it

	Follows   *PlannedMove // of a required service, which has caused the Release; nil: none
	Displaced bool         // priority or apart has caused the Release

	StartFailed cluster.MemberSet // nodes on which its last start failed
	Tried       []string          // nodes that it was granted to, least recently first; empty if no start has failed
	FailedOn    []string          // nodes that gave it up within failovers_within, most recently first; empty below RepeatedFailovers
	Searched    bool              // within failovers_within, this node has skipped the pause at the failover limit, and the service has not worked here since
	Detached    cluster.MemberSet // nodes whose replica is not replicating; known only on the active node

	AwaitTarget bool // Target cannot take over now, but the leader is still waiting for it
	AwaitHolder bool // the leader is still waiting for the holder, if it prefers that node
	Interrupted bool // this member has just been without a quorum too, so the holder need not be at fault

	FailingFor time.Duration // without a break; known only on the active node

	Lag       map[cluster.MemberNo]int64 // bytes that each other copy of the data lacks, on the active
	RunsAsync bool                       // all volumes were asynchronous when this tenure began; known only on the active node
	PowerLost bool                       // every copy that was in sync was rebooted: the one that has found most durable goes on
	Durable   []lock.Durable             // what they have found
	AllReport bool                       // every node reports on every service, which older versions may not do
	Untracked cluster.MemberSet          // nodes of older versions, which never report WasReady
	Approved  bool                       // an approver agreed to the failover from this epoch
	Approver  string                     // who said so, or declined it; "": nobody has said anything
	Rewind    *Rewind                    // nil: none is in progress
	Siblings  []Sibling                  // the other members of its group
}

// hasRun says whether the lock names a run that has held the service, so that the next Grant is a takeover. It is
// also false for a service that has run, after a move between sites or a recover has left it without a holder. The lock of one that was deleted and made again
// still names the last node, because that node's lease has to be waited for.
func (s *Service) hasRun() bool { return s.Lock.Holder.Inc != 0 }

// Async reports whether a volume or the database of the service acknowledges writes before a replica has them.
func (s *Service) Async() bool {
	return s.Spec != nil && (s.Spec.Replication.Async() || slices.ContainsFunc(s.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Mode == "async" }))
}

// NeverInSync reports whether all volumes of a service are asynchronous. Waiting for a standby to be in sync would never end.
func NeverInSync(spec *cluster.ServiceSpec) bool {
	return spec != nil && len(spec.Volumes) > 0 && !slices.ContainsFunc(spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Mode != "async" })
}

// View is one moment, as the member that decides sees it.
type View struct {
	Self    cluster.MemberNo
	Up      time.Duration // since this member's daemon started
	Timing  cluster.Timing
	Group   *lock.Group
	Members []Member
	Damping int // automatic failovers allowed within the window

	Leaderless bool // a majority is reachable, but cannot elect a leader, so no Grant would follow a release

	Others   []Neighbour              // all services, if any of them says something of another one, or of its load; else none
	Capacity map[cluster.MemberNo]int // of the nodes for which the spec says it

	failovers map[cluster.MemberNo][]placement // the results of failoversOf so far
	trials    int                              // how many moves Proposal has tried

	afterUndrain []placement // nil: not computed yet
}

// Verdict is what to do with one service: a move, or to leave it and why.
type Verdict struct {
	Move      bool
	To        lock.Holder       // nobody, if the service leaves this site
	Ask       cluster.MemberSet // whose promises to collect
	Kind      string            // start, failover, switchover, failback, drain, return
	Automatic bool              // counts for the damping
	GaveUp    bool              // the active node handed the service over on its own initiative
	Blocked   bool              // it stays down until an operator acts or a replica is repaired
	Awaited   cluster.MemberNo  // gets the service as soon as its replica is open
	Sentence  string            // the reason, for people: why it moves, or why it does not
	WhyNot    []string          // why not the other nodes
	By        string
}

// coldSettle is how long after its own start a member waits for the previous active of a service without data before it
// settles for another node: long enough for machines that were switched on together.
const coldSettle = 5 * time.Second

// Member returns the member with this number.
func (v *View) Member(n cluster.MemberNo) *Member {
	for i := range v.Members {
		if v.Members[i].No == n {
			return &v.Members[i]
		}
	}
	return nil
}

func (v *View) name(n cluster.MemberNo) string {
	if m := v.Member(n); m != nil {
		return m.Name
	}
	return "nobody"
}

// Silent says that nobody has heard a member for the time after which the group acts.
func (v *View) Silent(n cluster.MemberNo) bool {
	m := v.Member(n)
	return m == nil || m.Age >= v.Timing.Kick
}

// unheard is how long an active that is heard may say nothing of its epoch. It learns of it twice, from the log and from the leader's word.
const unheard = time.Second

// Idle says whether the holder is heard and does not serve: it has fenced itself and could not release, or never learned of its epoch.
func (v *View) Idle(s *Service) bool {
	rep, known := s.Reports[s.Lock.Holder.Node]
	return known && (rep.Epoch == s.Lock.Epoch && !rep.Serving || rep.Epoch < s.Lock.Epoch && s.Since >= max(unheard, 4*v.Timing.TTL))
}

// HolderIsUp reports whether the run that holds the lock is reachable and has not given up the service.
func (v *View) HolderIsUp(s *Service) bool {
	m := v.Member(s.Lock.Holder.Node)
	return m != nil && m.Inc == s.Lock.Holder.Inc && !v.Silent(m.No) && !s.Released && !v.Idle(s)
}

// Decide is the leader's verdict on one service.
func (v *View) Decide(s *Service) Verdict {
	switch {
	case s.Spec == nil || s.Spec.Run == "everywhere":
		return Verdict{Sentence: "the service has no single active node; hanode status shows where it is healthy"}
	case s.Lock.Ticket.Bars():
		return v.vacate(s)
	case s.Stopped && !s.needsPromotion():
		return Verdict{Sentence: "the service was stopped on request"}
	}
	h := s.Lock.Holder
	holder := v.Member(h.Node)
	if h.Node != 0 && !s.Released && holder != nil && holder.Inc == h.Inc && !v.Silent(h.Node) && !v.Idle(s) {
		return Verdict{Sentence: v.name(h.Node) + " is active and reachable"}
	}
	planned := s.Released && s.Kind != "" && s.Kind != "stop" || s.needsPromotion()
	if s.Kind == "restart" && s.holderLostReplica() {
		planned = false // a restart on another node is a failover
	}
	switch {
	case s.Lock.Held:
		return Verdict{Blocked: true, Sentence: "held: " + s.HeldWhy + ". To reset the limit, run hanode service clear " + s.Name}
	case s.Paused && s.hasRun() && !planned && !s.Approved && !v.resumesWhilePaused(s):
		return Verdict{Blocked: true, Sentence: "automatic failover is paused"}
	case s.hasRun() && !planned && v.asks(s) != "" && !v.mayReturn(s):
		if to, whyNot := v.choose(s); to == nil && s.holderLostReplica() { // an approval would not help
			return Verdict{Blocked: true, WhyNot: whyNot, Sentence: "no node can take over: " + strings.Join(whyNot, "; ")}
		}
		return Verdict{Blocked: true, Sentence: v.asks(s)}
	}
	automatic := s.hasRun() && !(planned && (s.By != "policy" || s.Kind != "failover")) && !s.Approved && s.Follows == nil && !s.Displaced
	if s.AwaitTarget { // without Awaited, which would reserve a node that the service may not use
		return Verdict{Sentence: "waiting for the target of the move: " + v.ExcludesTarget(s)}
	}
	to, whyNot := v.choose(s)
	prefersHolder := automatic && !planned && v.prefersHolder(s)
	switch {
	case s.hasRun() && !planned && (v.asks(s) != "" || s.Paused && !s.Approved), prefersHolder && v.resumesAtOnce(s, to):
		to, whyNot = holder, nil
	case to == nil:
		return v.noCandidate(s, whyNot)
	case to.No == h.Node:
	case prefersHolder && s.AwaitHolder:
		return Verdict{Sentence: "waiting for " + holder.Name + " to resume the service"}
	case automatic && v.failsOverTooSoon(s):
		return Verdict{Sentence: fmt.Sprintf("the failover limit is reached, so %s takes over after a pause of a few seconds", to.Name)}
	}
	automatic = automatic && (planned || !s.Interrupted)
	if why := s.lacksTicket(to); why != "" {
		return Verdict{Sentence: why}
	}
	if heir := v.awaitedHeir(s, to); heir != 0 {
		return Verdict{Sentence: "waiting for " + v.name(heir) + ", which was chosen to start the service at this site"}
	}
	if why := v.awaitsReplica(s, to); why != "" {
		return Verdict{Awaited: to.No, Blocked: !planned && s.Kind != "stop" && (v.asks(s) != "" || s.Paused && !s.Approved), Sentence: why}
	}
	if why := s.waitsForTurn(planned && s.Kind != KindSiteMove); why != "" {
		return Verdict{Sentence: why}
	}
	out := Verdict{Move: true, To: lock.Holder{Node: to.No, Inc: to.Inc}, Automatic: automatic && to.No != h.Node, WhyNot: whyNot, By: "policy"}
	out.Ask = v.Group.Voters()
	if h.Node == 0 {
		out.Ask = 0 // no lease is outstanding: nobody has anything to promise
	}
	if holder != nil && holder.Inc == h.Inc && !s.Released {
		out.Ask = out.Ask.Without(h.Node) // a holder that is asked stops; this one is silent
	}
	v.tell(&out, s, holder, to)
	if s.Released && s.By != "" {
		out.By = s.By
	}
	if f := s.Follows; f != nil && to.No != h.Node {
		out.Kind, out.By, out.GaveUp = f.Kind, f.By, false
		out.Sentence = fmt.Sprintf("%s took over from %s because %s requires %s, which was moved by a %s", to.Name, v.name(h.Node), s.Name, f.Service, f.Kind)
	}
	v.tellRewind(&out, s, to)
	if s.Stale(to.No) && to.No != s.Target {
		out.Sentence += ". " + to.Name + " was not ready as a standby, so its data may be outdated"
	}
	if s.Approved && to.No != h.Node {
		out.By = s.Approver
		out.Sentence += ". " + s.Approver + " approved the failover"
	}
	return out
}

// ExcludesTarget returns why the target of a planned move cannot take over, or "".
func (v *View) ExcludesTarget(s *Service) string {
	m := v.Member(s.Target)
	if m == nil || s.Spec == nil {
		return ""
	}
	why, _ := v.rank(s, m, m.Name, 0)
	return why
}

// tell words the reason.
func (v *View) tell(out *Verdict, s *Service, holder, to *Member) {
	h := s.Lock.Holder
	switch {
	case h.Node == 0 && s.Lock.Epoch > 0 && s.Lock.Data: // after a move between sites, a recover or a restore
		out.Kind, out.Sentence = "start", fmt.Sprintf("%s started %s because no node was active and its replica is in sync", to.Name, s.Name)
	case !s.hasRun():
		out.Kind, out.Sentence = "start", fmt.Sprintf("%s started %s because it is the first available node in the service's node list", to.Name, s.Name)
	case s.Kind == "restart" && to.No != h.Node && s.holderLostReplica():
		out.Kind, out.Sentence = "failover", fmt.Sprintf("%s took over because %s could not restart the service from its replica", to.Name, v.name(h.Node))
	case s.Released && s.Kind != "" && s.Kind != "stop" && to.No != h.Node && s.By != "" && s.By != "policy":
		out.Kind = s.Kind
		out.Sentence = fmt.Sprintf("%s took over from %s at the request of %s", to.Name, v.name(h.Node), s.By)
	case s.Released && s.Kind != "" && s.Kind != "stop" && to.No != h.Node:
		// Nodes of older releases look for " gave it up: " to detect a service that fails on every node.
		out.Kind, out.GaveUp = s.Kind, true
		out.Sentence = fmt.Sprintf("%s took over the service after %s gave it up: %s", to.Name, v.name(h.Node), orElse(s.Why, s.Kind))
	case s.Released && to.No != h.Node:
		out.Kind = "failover"
		out.Sentence = fmt.Sprintf("%s took over because %s stopped serving: %s", to.Name, v.name(h.Node), orElse(s.Why, "its lease expired"))
	case to.No == h.Node:
		out.Kind, out.Automatic = "return", false
		out.Sentence = fmt.Sprintf("%s was the previous active node and has resumed the service", to.Name)
		if s.Interrupted && s.Kind == "" {
			out.Sentence += " after the cluster regained its quorum"
		}
		if s.Released && s.Kind == "restart" {
			out.Sentence = fmt.Sprintf("%s was restarted on %s because %s", s.Name, to.Name, s.Why)
		}
	case holder != nil && holder.Inc != h.Inc:
		out.Kind = "failover"
		out.Sentence = fmt.Sprintf("%s took over because the daemon on %s was restarted", to.Name, holder.Name)
	case !v.Silent(h.Node):
		out.Kind = "failover"
		out.Sentence = fmt.Sprintf("%s took over because %s was reachable but not serving. Its lease had expired, or it never received the grant", to.Name, v.name(h.Node))
	default:
		out.Kind = "failover"
		out.Sentence = fmt.Sprintf("%s took over because %s was unreachable %s", to.Name, v.name(h.Node), ageText(holder))
		switch {
		case s.Async():
			out.Sentence += ". Replication is asynchronous, so the latest writes may be lost"
		case s.Lock.Data:
			out.Sentence += fmt.Sprintf(". The replica on %s was in sync", to.Name)
		}
	}
}

func orElse(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

func ageText(m *Member) string {
	if m == nil || m.Age == Never {
		return "since the leader started"
	}
	return "for " + human.Duration(m.Age)
}

// choose picks who is to take the service: the member that the Release names if it can; else the first that can, those
// ready before those that are not, in the order of the spec. It answers why not each of the others.
func (v *View) choose(s *Service) (*Member, []string) {
	var best *Member
	bestRank := -1
	var whyNot []string
	for i, name := range s.Spec.Nodes {
		m := v.byName(name)
		why, rank := v.score(s, m, name, i)
		if why != "" {
			whyNot = append(whyNot, why)
			continue
		}
		if rank > bestRank {
			if best != nil {
				whyNot = append(whyNot, s.passedOver(best, m))
			}
			best, bestRank = m, rank
		} else {
			whyNot = append(whyNot, s.passedOver(m, best))
		}
	}
	return best, whyNot
}

// passedOver says why a node that could take the service was not chosen.
func (s *Service) passedOver(m, chosen *Member) string {
	if s.Released && s.Kind != "stop" && m.No == s.Lock.Holder.Node {
		return m.Name + " is the node that the service was leaving"
	}
	if s.Released && chosen.No == s.Target {
		return m.Name + " could take over, but " + chosen.Name + " was the target of the move"
	}
	if why := s.pastFailure(m.No); why != "" && s.pastFailure(chosen.No) == "" {
		return m.Name + " could take over, but " + why
	}
	return m.Name + " could take over, but " + chosen.Name + " is the better candidate"
}

// pastFailure returns the evidence that a start would fail on a standby that reports no problem now, or "".
func (s *Service) pastFailure(n cluster.MemberNo) string {
	switch {
	case s.StartFailed.Has(n):
		return "the last start of the service failed there"
	case s.Reports[n].VerifyFailed:
		return "it has failed verification"
	}
	return ""
}

func (v *View) byName(name string) *Member {
	for i := range v.Members {
		if v.Members[i].Name == name {
			return &v.Members[i]
		}
	}
	return nil
}

// rank says why a node cannot take the service, or how good a choice it is.
func (v *View) rank(s *Service, m *Member, name string, place int) (string, int) {
	h := s.Lock.Holder
	switch {
	case m == nil:
		return name + " has not joined the cluster", 0
	case m.Own >= v.Timing.Kick:
		return name + " is unreachable", 0
	case m.Leaving:
		return name + " is shutting down", 0
	case m.Deaf:
		return name + " cannot receive heartbeats from a majority of the members (check its network and firewall)", 0
	case s.Lock.Sticky && v.Member(h.Node) == nil:
		return name + " cannot take over automatically because the service was pinned to a node that has been removed", 0
	case s.Lock.Sticky && m.No != h.Node:
		return fmt.Sprintf("%s cannot take over because the service is pinned to %s, which may still be serving alone", name, v.name(h.Node)), 0
	case s.Lock.Sticky && m.Inc == h.Inc && !s.Released:
		return fmt.Sprintf("%s has not yet confirmed that it stopped the service", name), 0
	}
	if why := s.lacksTicket(m); why != "" {
		return why, 0
	}
	to := lock.Holder{Node: m.No, Inc: m.Inc}
	switch r := s.Lock.MayHold(v.Group, to); {
	case s.Reports[m.No].Replica == cluster.ReplicaDistrusted:
		return name + " has a replica that was restored or changed outside hanode", 0
	case r == lock.Rebooted && s.PowerLost && s.Lock.Highest(v.Group, to, s.Durable):
	case r == lock.Rebooted && s.PowerLost && len(s.Durable) == s.Lock.InSync.Len():
		return fmt.Sprintf("%s has less data than another replica, after %s", name, WhyAllLostWrites(s.Lock)), 0
	case r == lock.Rebooted && s.PowerLost && s.Lock.InSync&^s.Lock.Eligible != 0:
		unlisted := v.name((s.Lock.InSync &^ s.Lock.Eligible).List()[0])
		return fmt.Sprintf("%s must wait for %s because %s (add %[2]s to the nodes of %[4]s again, so that it reports its replica)", name, unlisted, WhyAllLostWrites(s.Lock), s.Name), 0
	case r == lock.Rebooted && s.PowerLost:
		return fmt.Sprintf("%s must wait because %s (%d of %d have reported so far, and the one with the most data will be promoted)", name, WhyAllLostWrites(s.Lock), len(s.Durable), s.Lock.InSync.Len()), 0
	case r == lock.Rebooted && s.Lock.Remounted(m.No):
		return remountedText(m), 0
	case r == lock.NotInSync:
		return v.behind(s, m), 0
	case r != lock.Accepted:
		return name + " cannot take over (" + r.String() + ")", 0
	}
	if why := s.unusableReplica(m); why != "" {
		return why, 0
	}
	if why := v.together(s, m); why != "" {
		return why, 0
	}
	if wait := v.coldWait(s); m.No != h.Node && wait > 0 {
		return fmt.Sprintf("%s is waiting up to %s for %s, the previous active node", name, human.Duration(wait.Round(time.Second)), v.name(h.Node)), 0
	}
	rep, known := s.Reports[m.No]
	rank := 100 - place
	switch {
	case m.No == s.Target:
		rank += 10000
	case m.Drained:
		return name + " is drained", 0
	case s.Avoids.Has(m.No):
		return fmt.Sprintf("%s is set to avoid %s (to undo, run hanode service avoid %s --clear)", s.Name, name, s.Name), 0
	case s.Stale(m.No) && !s.Approved:
		return name + " is not ready as a standby, so its data may be outdated", 0
	case s.Stale(m.No):
		rank -= 1500
	case s.Lock.Epoch == 0 && s.Lock.Ticket.Term <= 1 && KeepsOwnState(s.Spec):
		return "", rank + 3000 // every replication check fails before the first start, and which node reports that first is chance
	case known && rep.Unhealthy && !(m.No == h.Node && len(s.Spec.Nodes) == 1):
		rank -= 1000 // only where nobody else can
	case m.No == s.Lock.Heir, h.Node == 0 && !s.Lock.Data && s.Lock.InSync.Has(m.No):
		return "", rank + 4000 // a move between sites chose it, possibly for the replica of a service that requires this one
	case !s.hasRun():
		return "", rank + 3000 // a first start keeps nobody waiting, and who has spoken first is chance
	case !known:
		rank -= 500 // it may never have begun to look
	}
	if known && rep.Ready {
		rank += 1000
	}
	if m.No == h.Node {
		// The previous active is preferred after a full outage; while the others kept running, a standby is quicker.
		if v.Up < s.Spec.ColdStartWait && m.Inc != h.Inc || s.Released && s.Kind == "stop" {
			rank += 1500 // more than being ready is worth
		} else {
			rank -= 200
		}
	} else if rep.DiskStalled && s.Reports[h.Node].DiskStalled {
		rank -= 300 // it may use the same storage
	} else if s.pastFailure(m.No) != "" {
		rank -= 100 // outweighs only the node list and the load, because the cause may have been fixed since
	}
	return "", rank + 2000
}

// behind says how far a copy of the data is from being able to take over.
func (v *View) behind(s *Service, m *Member) string {
	if lag := s.Lag[m.No]; lag > 0 {
		return fmt.Sprintf("%s is not in sync (its replica is %s behind)", m.Name, human.Bytes(lag))
	}
	return m.Name + " is not in sync (its replica may be missing acknowledged writes)"
}

// coldWait is how long to wait still for the previous active after a full outage: this member started only just now, and has never heard it
// since, or hears that it is coming up, too.
func (v *View) coldWait(s *Service) time.Duration {
	m := v.Member(s.Lock.Holder.Node)
	if m == nil || s.Released || s.holderLostReplica() {
		return 0
	}
	rep := s.Reports[m.No]
	connecting := m.Deaf || m.Own >= v.Timing.Kick // it started first, and its links are not all up yet
	comingUp := m.Inc != s.Lock.Holder.Inc && !v.Silent(m.No) && (!rep.Ready || connecting) && !rep.Unhealthy
	if m.Age != Never && !comingUp {
		return 0
	}
	wait := s.Spec.ColdStartWait
	if !s.Lock.Data && !s.Lock.Required { // a node that is still booting would be powered off
		wait = min(wait, coldSettle)
	}
	return max(wait-v.Up, 0)
}
