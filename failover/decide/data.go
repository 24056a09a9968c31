package decide

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/plan"
)

// What follows is the active's side of the data rules D4, D6 and of going on alone (docs/protocol.md, "Data"). The stream says what it sees; the
// core proposes; only what the log has taken changes for whom an operation waits.

// How long a follower may keep operations waiting, or be away from the stream, while its beats go on.
const (
	slowStream = 200 * time.Millisecond  // alarm
	lostStream = 1700 * time.Millisecond // Degrade, so that writes continue within 2 s
	calmStream = 5 * time.Second         // without a slow operation, until the alarm ends
)

// Facts is what the log says of a service's data, for its volume server and for whoever starts it.
type Facts struct {
	cluster.Facts
	Service cluster.ServiceNo
	Self    cluster.Run
	HasData bool
	Files   uint32 // see state.Service
}

// same says that there is nothing to tell anew. The time of the log is no reason to.
func (f *Facts) same(g *Facts) bool {
	return f.Service == g.Service && f.Epoch == g.Epoch && f.Grant == g.Grant && f.Closed == g.Closed && f.Gen == g.Gen && f.Holder == g.Holder && f.Self == g.Self &&
		f.InSync == g.InSync && f.Sticky == g.Sticky && f.Alone == g.Alone && f.Rebooted == g.Rebooted && f.Forced == g.Forced && f.HasData == g.HasData && f.Files == g.Files &&
		f.ProbeDisk == g.ProbeDisk && f.Rewind == g.Rewind && f.Bulk == g.Bulk && f.Away == g.Away && f.HoldFrom == g.HoldFrom && slices.EqualFunc(f.Peers, g.Peers, samePeer)
}

func samePeer(a, b cluster.Peer) bool {
	if (a.Far == nil) != (b.Far == nil) || a.Far != nil && *a.Far != *b.Far {
		return false
	}
	a.Far, b.Far = nil, nil
	return a == b
}

// FactsChanged tells the node what the log says of a service's data, at each change.
type FactsChanged struct{ Facts Facts }

// GoAlone orders the active's volume server to go on without its followers although no Degrade can be committed: the witness is lost, and nobody else
// can be granted the service. It makes that known on its disk before it acknowledges anything alone.
type GoAlone struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Gen     cluster.Generation
}

func (FactsChanged) action() {}
func (GoAlone) action()      {}

// Replica is the volume server's word on a copy of a service's data.
type Replica struct {
	Service cluster.ServiceNo
	cluster.Copy
}

// CaughtUp asks for an InSync of a follower.
type CaughtUp struct {
	Service cluster.ServiceNo
	cluster.CaughtUp
	Terms *cluster.ServiceSpec // with which the volume server was started; nil: the current spec
}

// HigherEpoch says that a follower refused with an epoch that it knows.
type HigherEpoch struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
}

// DiskFailed says that the active's copy cannot be served any more: its disk hangs or fails, or its server ended.
type DiskFailed struct {
	Service cluster.ServiceNo
	Grant   cluster.Epoch // of the tenure in which it was served; 0: of the present one
	Text    string
	Remedy  string // "": look at the disk
	Ended   bool   // nothing is served here until a new Grant, whoever gets it
	Hung    bool   // the disk has returned no error, and may recover
}

func (Replica) event()     {}
func (CaughtUp) event()    {}
func (HigherEpoch) event() {}
func (DiskFailed) event()  {}

// replica is the last word on a copy.
type replica struct {
	Replica
	at   cluster.Instant
	gone cluster.Instant // since when it has been away from the stream

	polled bool // a database reports each increase of WaitingMs. A primary that hangs reports nothing, which is not the standby's fault (N1)
}

// data is what the core keeps of a service's data.
type data struct {
	told      Facts
	own       OwnReplica
	closedAt  cluster.Instant  // since when the own replica has been closed outside a tenure; 0: it is not
	awaited   cluster.MemberNo // on the leader: plan.Verdict.Awaited
	replicas  map[cluster.MemberNo]replica
	waits     cluster.MemberSet // caught up, waited for again, and not in sync by the log yet
	entering  cluster.MemberSet // an InSync of it is on its way
	degrading bool
	retry     cluster.Instant
	alone     cluster.Generation                      // under which the active goes on alone
	slow      cluster.MemberSet                       // about which an alarm stands
	slowAt    [cluster.MaxMembers + 1]cluster.Instant // when each follower was last slow

	keepStandbysUntil cluster.Instant // see sharesHang
	outlastsHang      bool            // disk-failed is active only because of a hang, and the service has stayed

	reporting, unsticking bool          // a proposal of Remount or Sticky is pending
	yielded               cluster.Epoch // the Grant of a tenure that was ended so that another node takes over
	suspectIn             cluster.Epoch // the Grant of a tenure that a disk fault has ended, while the failover needs approval
}

// tellFacts passes on what the log says, if it has changed.
func (c *Core) tellFacts(v *service) {
	s := c.rec(v)
	if s == nil || c.cfg.Role != cluster.RoleNode || !s.Lock.Data && !v.data.told.HasData {
		return
	}
	l := &s.Lock
	d := &v.data
	if l.Epoch < d.told.Epoch {
		return // the leader's word was quicker than the log
	}
	if l.Holder != c.me() || l.Gen > d.alone && (!l.Sticky || l.InSync == cluster.SetOf(c.self)) {
		d.alone = 0
	}
	holder := l.Holder.Run()
	if d.told.Epoch != l.Epoch || d.told.Gen != l.Gen || d.told.Holder != holder {
		d.waits, d.entering = 0, 0
	}
	d.waits &^= l.InSync
	d.entering &^= l.InSync
	f := Facts{Service: v.no, Self: c.me().Run(), HasData: l.Data, Files: s.Files, Facts: cluster.Facts{Epoch: l.Epoch, Gen: l.Gen, Holder: holder, InSync: l.InSync, Sticky: l.Sticky,
		Alone: d.alone, Forced: l.Forced, Peers: c.copies(v, l.Eligible)}}
	f.Grant, f.ProbeDisk = l.Epoch, c.peers[l.Holder.Node].said[v.no].DiskStalled
	if d.told.Holder == holder && d.told.Gen == l.Gen && d.told.Epoch != 0 || d.told.Epoch == l.Epoch {
		f.Grant = d.told.Grant // nothing but Bumps since
	}
	if v.voter.Closed >= l.Epoch {
		f.Closed = v.voter.Closed
	}
	f.Rebooted = l.InSync.Has(c.self) && l.MayHold(&c.st.Group, c.me()) == lock.Rebooted
	f.LogTime, f.Rewind, f.Bulk = c.st.LogTime, s.Rewind.Pending(), c.st.FeatureLevel >= state.KnowsMachines
	if f.Away = l.Ticket.Elsewhere(); l.Holder == c.me() {
		f.HoldFrom = v.sites.HoldFrom(&l.Ticket)
	}
	if !f.same(&d.told) {
		c.passFacts(v, f, l.Durable)
	}
}

// passFacts forgets what an earlier tenure of a database has reported about the standbys, because they can stay in sync across a Grant.
func (c *Core) passFacts(v *service, f Facts, database bool) {
	if database && f.Grant != v.data.told.Grant {
		maps.DeleteFunc(v.data.replicas, func(n cluster.MemberNo, _ replica) bool { return n != c.self })
	}
	v.data.told = f
	c.do(FactsChanged{f})
}

func (c *Core) admitted(set cluster.MemberSet) []cluster.Peer {
	var out []cluster.Peer
	for _, n := range set.List() {
		m, inc := c.st.Member(n), c.st.Group.Admission(n).Inc
		if m != nil && inc != 0 {
			out = append(out, cluster.Peer{Run: cluster.Run{Member: n, Inc: inc}, ID: m.ID, Name: m.Name, Serial: m.Serial})
		}
	}
	return out
}

// copies are the nodes that may have a service, and the guests that the spec gives a copy of its data.
func (c *Core) copies(v *service, eligible cluster.MemberSet) []cluster.Peer {
	out := c.admitted(eligible)
	spec := c.spec(v)
	if spec == nil || len(spec.Remotes) == 0 {
		return out
	}
	for i := range c.st.Guests {
		g := &c.st.Guests[i]
		if r := spec.RemoteOf(g.Name, g.Site); g.Inc != 0 && r != nil {
			out = append(out, cluster.Peer{Run: cluster.Run{Member: g.No, Inc: g.Inc}, ID: g.ID, Name: g.Name, Serial: g.Serial, Remote: true, Far: cluster.FarOf(r)})
		}
	}
	return out
}

// Facts is what the log says of a service's data now, as last passed on.
func (c *Core) Facts(no cluster.ServiceNo) (Facts, bool) {
	v := c.find(no)
	if v == nil || !v.data.told.HasData {
		return Facts{}, false
	}
	return v.data.told, true
}

// pushed takes the leader's word for a Grant before the log says it here.
func (c *Core) pushed(v *service, g *Granted) {
	s := c.rec(v)
	if s == nil || !s.Lock.Data || g.Gen == 0 || g.Epoch <= v.data.told.Epoch || c.cfg.Role != cluster.RoleNode {
		return
	}
	if s.Lock.Durable && g.To != c.me() { // a standby must know of every forced promotion before it follows (N7)
		return
	}
	f := v.data.told
	f.Service, f.Self, f.HasData, f.Files = v.no, c.me().Run(), true, s.Files
	f.Epoch, f.Gen, f.Holder, f.InSync = g.Epoch, g.Gen, g.To.Run(), g.Standbys.With(g.To.Node)
	f.Sticky, f.Alone, f.Rebooted = false, 0, false
	f.Grant, f.Closed, f.HoldFrom = g.Epoch, 0, v.sites.HoldFrom(&s.Lock.Ticket)
	f.Peers = c.copies(v, s.Lock.Eligible)
	v.data.alone, v.data.waits, v.data.entering = 0, 0, 0
	c.passFacts(v, f, s.Lock.Durable)
}

func (c *Core) onReplica(r Replica) {
	v := c.find(r.Service)
	if v == nil || c.st.Member(r.Member) == nil {
		return // nothing is decided by a copy at another site
	}
	d := &v.data
	if d.replicas == nil {
		d.replicas = map[cluster.MemberNo]replica{}
	}
	was, known := d.replicas[r.Member]
	n := replica{Replica: r, at: c.now, polled: c.rec(v) != nil && c.rec(v).Lock.Durable}
	if !r.Connected || r.Failed != "" {
		n.gone = c.now
		if known && was.gone != 0 {
			n.gone = was.gone
		}
	}
	d.replicas[r.Member] = n
	if v.holder.Phase == lease.Serving && r.Member != c.self {
		c.tendData(v)
	}
}

// waiting is for how long something has been waiting for a copy, or it has been away.
func (r *replica) waiting(now cluster.Instant) time.Duration {
	d := time.Duration(r.WaitingMs) * time.Millisecond
	if d > 0 && !r.polled {
		d += now.Sub(r.at)
	}
	if r.gone != 0 {
		d = max(d, now.Sub(r.gone))
	}
	return d
}

// lost says why a follower can no longer be waited for; "": it can.
func (c *Core) lost(v *service, n cluster.MemberNo) string {
	name := c.st.MemberName(n)
	own := c.own(n)
	r, known := v.data.replicas[n]
	if s := c.rec(v); s.Lock.Durable && (!known || s.Stopped) {
		return "" // a database that has not started, or is stopping, needs no commit to return, and its standby may have the only usable data (N1)
	}
	if !known { // this active has just begun
		r = replica{gone: v.holder.Since}
	}
	wait := r.waiting(c.now)
	beats := 3 * c.renewEvery()
	switch {
	case r.Drop != "":
		return "the replica on " + name + " " + r.Drop
	case r.Failed != "":
		return fmt.Sprintf("%s cannot store further writes: %s", name, r.Failed)
	case own >= beats && (wait > 0 || own >= lostStream):
		return fmt.Sprintf("%s has been unreachable from %s for %s and its replica is not responding", name, c.st.MemberName(c.self), min(own, time.Hour).Round(time.Millisecond))
	case wait >= c.streamLimit(v) && !c.keepsStalledStandby(v, wait):
		return fmt.Sprintf("the replica on %s has not responded for %s", name, wait.Round(time.Millisecond))
	}
	return ""
}

// tendData looks after the followers of a service that is served here: those that are lost leave the in-sync set, whether or not something is
// being written, so that the set is true.
func (c *Core) tendData(v *service) {
	s := c.rec(v)
	if s == nil || !s.Lock.Data || v.closing || s.Lock.Epoch != v.holder.Epoch || s.Lock.Holder != c.me() {
		return
	}
	l, d := &s.Lock, &v.data
	var out cluster.MemberSet
	why := ""
	for _, n := range (l.InSync | d.waits).Without(c.self).List() {
		if w := c.lost(v, n); w != "" {
			out = out.With(n)
			why = w
		}
		r := d.replicas[n]
		c.slowAlarm(v, n, r.waiting(c.now))
	}
	c.endSlowAlarms(v, d.slow&^(l.InSync|d.waits))
	if d.alone != 0 { // no replica can rejoin until the log has dropped them all
		out, why = (l.InSync | l.Eligible).Without(c.self), c.st.MemberName(c.self)+" accepted writes alone while it had no quorum"
	}
	if out == 0 {
		return
	}
	// Heartbeats can arrive although no command reaches the leader. A Degrade that this node cannot apply would only disqualify its successor.
	if _, _, _, quorum := c.Quorum(); !quorum || c.logStalled || d.degrading && c.now >= d.retry.Add(c.renewEvery()) {
		c.goAlone(v, l)
		return
	}
	if !d.degrading && c.now >= d.retry {
		c.degrade(v, l, out, why)
	}
}

// dataLate says that a follower may have to be left behind soon.
func (c *Core) dataLate(v *service, renewEvery time.Duration) bool {
	if !v.data.told.HasData || v.holder.Phase != lease.Serving {
		return false
	}
	for _, n := range (v.data.told.InSync | v.data.waits).Without(c.self).List() {
		r := v.data.replicas[n]
		if c.own(n) > 3*renewEvery/2 || r.waiting(c.now) > 0 {
			return true
		}
	}
	return false
}

// goAlone is for an active that relies on nobody: the witness is lost, the log says that nobody else may be granted the service, and there is no
// majority to take a Degrade.
func (c *Core) goAlone(v *service, l *lock.Service) {
	if !l.Sticky || !v.holder.Sticky || v.sticking || v.data.alone == l.Gen || v.unstuck == l.Gen || c.spec(v) != nil && c.spec(v).Replication.Strict() {
		return
	}
	v.data.alone = l.Gen // from now on it may acknowledge alone, whatever else becomes of it
	c.tellFacts(v)
	c.do(GoAlone{Service: v.no, Epoch: l.Epoch, Gen: l.Gen})
}

// slowAlarm tells of a follower that keeps operations waiting.
func (c *Core) slowAlarm(v *service, n cluster.MemberNo, wait time.Duration) {
	d := &v.data
	switch {
	case wait >= slowStream:
		if d.slowAt[n] = c.now; !d.slow.Has(n) {
			d.slow = d.slow.With(n)
			c.raise(alarm.StandbySlow, c.slowObject(v, n), c.name(v), c.st.MemberName(n), c.streamLimit(v))
		}
	case d.slow.Has(n) && c.now.Sub(d.slowAt[n]) >= calmStream:
		c.endSlowAlarms(v, cluster.SetOf(n))
	}
}

func (c *Core) endSlowAlarms(v *service, followers cluster.MemberSet) {
	for _, n := range followers.List() {
		v.data.slow = v.data.slow.Without(n)
		c.clear(alarm.StandbySlow, c.slowObject(v, n))
	}
}

func (c *Core) slowObject(v *service, n cluster.MemberNo) string {
	return c.name(v) + " on " + c.st.MemberName(n)
}

func (c *Core) degrade(v *service, l *lock.Service, out cluster.MemberSet, why string) {
	d, gen := &v.data, l.Gen
	d.degrading, d.retry = true, c.now.Add(c.renewEvery())
	me := c.st.MemberName(c.self)
	dec := &state.Decision{Kind: "degrade", Service: c.name(v), From: me, To: me, EpochFrom: l.Epoch, EpochTo: l.Epoch, OrderedBy: "policy", Outcome: "done", Seen: c.seen(v),
		Policy: c.policy(), Sentence: fmt.Sprintf("%s continues without replicating to %s: %s", me, c.names(out), why)}
	c.propose(&state.Command{Degrade: &state.Degrade{Service: v.no, Degrade: lock.Degrade{Epoch: l.Epoch, Gen: l.Gen, Out: out}}, Decision: dec},
		func(c *Core, o state.Outcome, err error) {
			d.degrading = false
			if o.Err() == nil && err == nil {
				d.retry = 0
			} else if s := c.rec(v); err != nil && s != nil && s.Lock.Gen == gen {
				c.goAlone(v, &s.Lock)
			}
		})
}

func (c *Core) names(set cluster.MemberSet) string {
	text := ""
	for i, n := range set.List() {
		if i > 0 {
			text += ", "
		}
		text += c.st.MemberName(n)
	}
	return text
}

// onCaughtUp proposes that a follower is in sync again, if the source has returned to waiting for it under what the log says now.
func (c *Core) onCaughtUp(e CaughtUp) {
	v := c.find(e.Service)
	if v == nil {
		return
	}
	d, s := &v.data, c.rec(v)
	if s == nil || d.told.Epoch != e.Epoch || d.told.Gen != e.Gen || d.told.Holder != c.me().Run() || d.told.InSync.Has(e.Member) ||
		c.st.Group.Admission(e.Member).Inc != e.Inc {
		return // the source gets newer facts, which end its wait or make it report again
	}
	// The source now waits for the member even if InSync cannot be proposed yet. Only a Degrade releases it if the member fails.
	d.waits = d.waits.With(e.Member)
	if v.holder.Phase != lease.Serving || v.closing || s.Lock.Epoch != e.Epoch || s.Lock.Gen != e.Gen || s.Lock.Holder != c.me() {
		return // the source repeats its report
	}
	if e.Part || cluster.ChangesInSync(e.Terms, c.spec(v)) || !s.Lock.Eligible.Has(e.Member) || d.entering.Has(e.Member) || d.degrading {
		return
	}
	d.entering = d.entering.With(e.Member)
	name := c.st.MemberName(e.Member)
	me := c.st.MemberName(c.self)
	dec := &state.Decision{Kind: "in-sync", Service: c.name(v), From: me, To: me, EpochFrom: e.Epoch, EpochTo: e.Epoch, OrderedBy: "policy", Outcome: "done", Seen: c.seen(v),
		Sentence: fmt.Sprintf("%s is in sync again and can take over", name)}
	c.propose(&state.Command{InSync: &state.InSync{Service: v.no, InSync: lock.InSync{Epoch: e.Epoch, Gen: e.Gen, Node: lock.Holder{Node: e.Member, Inc: e.Inc}}}, Decision: dec},
		func(_ *Core, o state.Outcome, err error) {
			// The leader's reply can arrive before this member has applied the command. After a success, tellFacts ends the wait.
			if err != nil || o.Err() != nil {
				d.entering = d.entering.Without(e.Member)
			}
		})
}

func (c *Core) onHigherEpoch(e HigherEpoch) {
	if v := c.find(e.Service); v != nil && v.holder.Saw(e.Epoch) {
		c.end(v, fmt.Sprintf("a replica reported the newer epoch %d", e.Epoch), true)
	}
}

// onDiskFailed gives the service to a standby that holds everything. There is nothing to wait for on a disk that does not answer: the tenure ends at
// once, and what was in flight ends with an error.
func (c *Core) onDiskFailed(e DiskFailed) {
	v := c.find(e.Service)
	if v == nil || e.Grant != 0 && e.Grant != v.data.told.Grant || e.Ended && (!v.holder.Renews() || v.closing) {
		return // a server that ends with its tenure is no news
	}
	to := c.successor(v)
	if e.Hung && c.sharesHang(v, to) {
		to = nil
	}
	news := alarm.DiskFailed.Do(e.Remedy).Of(c.name(v), e.Text)
	c.do(Alarm{Alarm: news})
	if !v.holder.Renews() || v.closing {
		return
	}
	if v.data.outlastsHang = to == nil && e.Hung; to == nil && !e.Ended {
		return
	}
	if !e.Ended && !e.Hung && c.view().NeedsApproval(c.facts(v)) {
		v.data.suspectIn = v.data.told.Grant
	}
	c.failOver(v, strings.Replace(news.Text, "this node", "node "+c.State().MemberName(c.self), 1), to) // every member shows this reason
}

// afterPowerLoss says whether every member that was in sync has been rebooted since, and what each has reported to have found durable.
func (c *Core) afterPowerLoss(v *service) (reports []lock.Durable, lost bool) {
	l := &c.rec(v).Lock
	if !l.AllRebooted(&c.st.Group) {
		return nil, false
	}
	for _, n := range l.InSync.List() {
		d := lock.Durable{Node: lock.Holder{Node: n, Inc: c.st.Group.Admission(n).Inc}}
		if n == c.self {
			pos, known := c.rankedPosition(v)
			if !known {
				continue
			}
			d.Epoch, d.Gen, d.Seq = pos.Epoch, pos.Gen, pos.Seq
			reports = append(reports, d)
			continue
		}
		p := &c.peers[n]
		if p.beat == nil || p.since == 0 || p.inc != d.Node.Inc {
			continue
		}
		if r := p.said[v.no]; r.Durable {
			d.Epoch, d.Gen, d.Seq = r.DurEpoch, r.DurGen, r.DurSeq
			reports = append(reports, d)
		}
	}
	return reports, true
}

// durable fills in what this member has found durable, for the leader that asks after a power loss.
func (c *Core) durable(v *service, r *Report) {
	s := c.rec(v)
	pos, known := c.rankedPosition(v)
	if s == nil || !known || !s.Lock.Data || !s.Lock.AllRebooted(&c.st.Group) {
		return
	}
	r.Durable, r.DurEpoch, r.DurGen, r.DurSeq = true, pos.Epoch, pos.Gen, pos.Seq
}

// ownReport is this member's word on a service. A standby whose copy cannot be opened or brought forward is not well, so that the service goes to whoever has one that can:
// a Grant leaves nobody else in sync.
func (c *Core) ownReport(v *service) plan.Report {
	r := v.report
	r.Serving, r.Epoch = c.tenure(v), v.holder.Epoch
	r.NoTicket = c.ticketOf(v).Holds() && c.now >= c.ticketDeadline(v)
	if !r.Serving && v.data.replicas[c.self].Failed != "" || v.side.barred != "" {
		r.Ready, r.Unhealthy, r.PingFails = false, true, false
	}
	c.reportReplica(v, &r)
	r.WasReady = !r.Ready && c.wasReady(v)
	return r
}

// dataFacts adds what is known of the copies to what the plan judges by.
func (c *Core) dataFacts(v *service, out *plan.Service) {
	if !out.Lock.Data {
		return
	}
	out.AllReport = c.recordsRemounts()
	out.RunsAsync = v.data.own.Async && v.holder.Phase == lease.Serving
	if v.holder.Phase == lease.Serving {
		out.Detached = out.Lock.Eligible.Without(c.self)
	}
	for n, r := range v.data.replicas {
		if n != c.self && v.holder.Phase == lease.Serving {
			if out.Lag == nil {
				out.Lag = map[cluster.MemberNo]int64{}
			}
			if r.State != "resync" { // the lag omits the files that a resync still has to copy
				out.Lag[n] = r.LagBytes
			}
			if r.Connected && r.Why == "" {
				out.Detached = out.Detached.Without(n)
			}
		}
	}
	if reports, lost := c.afterPowerLoss(v); lost {
		out.PowerLost, out.Durable = true, reports
	}
}
