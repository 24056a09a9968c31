package native

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	joinLag      = 400 * time.Millisecond // commits wait for a joining standby, so it must be this close
	joinPause    = 2 * time.Second        // after a standby has failed to join
	askAgain     = 500 * time.Millisecond // between two requests for the same InSync
	degradeGrace = 300 * time.Millisecond // in mode async, commits start to wait if a Degrade takes longer
	unguardedFor = time.Second            // part of cluster.ReplicationSpec.MaxLoss
	maxSamples   = 6000                   // at ten per second, twice the largest max_lag
)

// Primary is the state of one tenure. Its caller repeats these steps:
// SetFacts, Observe, make the database wait for Waits, take a barrier if NeedsBarrier, and report Copies and CaughtUp to the core.
type Primary struct {
	self   cluster.Run
	spec   cluster.ReplicationSpec
	tenure cluster.Epoch
	facts  cluster.Facts
	now    cluster.Instant

	alone      bool // the flag is on disk
	observed   bool
	observedAt cluster.Instant
	draining   bool
	drainMark  Position
	samples    []sample // at each new position, oldest first
	standbys   [cluster.MaxMembers + 1]standby
}

type sample struct {
	at       cluster.Instant
	position Position
}

type standby struct {
	Standby
	connected bool
	inherited bool   // it was in sync when the tenure began, and has not caught up since
	unproven  string // why it must leave the in-sync set
	join      join
	restUntil cluster.Instant
}

// join is an attempt to enter the in-sync set. It is valid for one epoch and generation.
type join struct {
	active  bool
	inc     cluster.Incarnation
	mark    Position        // every commit after it waits for the standby; 0: not established yet
	askedAt cluster.Instant // when InSync was last requested; 0: never
}

// NewPrimary begins a tenure. The facts must name self as the holder.
func NewPrimary(self cluster.Run, spec cluster.ReplicationSpec, tenure cluster.Epoch, f cluster.Facts) *Primary {
	p := &Primary{self: self, spec: spec, tenure: tenure, facts: f}
	for _, n := range p.inSync().List() {
		p.standbys[n].inherited = true
	}
	return p
}

func (p *Primary) inSync() cluster.MemberSet { return p.facts.InSync.Without(p.self.Member) }

// Counted returns the standbys that the log lists as in sync, or may list at any moment.
func (p *Primary) Counted() cluster.MemberSet {
	set := p.inSync()
	for n := range p.standbys {
		if p.standbys[n].join.active {
			set = set.With(cluster.MemberNo(n))
		}
	}
	return set
}

// SetFacts takes the log's current state. The facts of another tenure are ignored, so a deposed primary keeps waiting for its successor (N1).
func (p *Primary) SetFacts(f cluster.Facts) {
	if f.Holder != p.self || f.Grant != p.facts.Grant {
		return
	}
	turned := f.Epoch != p.facts.Epoch || f.Gen != p.facts.Gen
	p.facts, p.alone = f, p.alone && f.Alone != 0
	for i := range p.standbys {
		n, s := cluster.MemberNo(i), &p.standbys[i]
		if turned || f.InSync.Has(n) || f.Inc(n) != s.join.inc { // the log has accepted the InSync, or never will
			s.join = join{}
		}
		if !f.InSync.Has(n) && !s.join.active {
			s.unproven, s.inherited = "", false
		}
	}
}

// WantsAlone reports whether the caller must store the flag of a node that continues alone, and then call AloneStored.
func (p *Primary) WantsAlone() bool {
	return p.facts.Sticky && p.facts.Alone != 0 && !p.alone && !p.spec.Strict()
}

// AloneStored ends all waiting until the log has dropped the standbys.
func (p *Primary) AloneStored() {
	p.alone = true
	p.distrust(p.Counted(), "may be missing commits that were made without a quorum")
}

// distrust makes standbys leave the in-sync set before they can join again.
func (p *Primary) distrust(standbys cluster.MemberSet, why string) {
	for _, n := range (standbys & p.Counted()).List() {
		if s := &p.standbys[n]; s.join.active && s.join.askedAt == 0 {
			s.join = join{}
		} else {
			s.unproven = why
		}
	}
}

// Unobserved records that the database did not answer. If it has failed, its standbys must stay in sync, because one of them has to take over.
// If it is still serving, their lag is unknown, so commits wait for them in every mode.
func (p *Primary) Unobserved(now cluster.Instant) { p.now, p.observed = now, false }

// Unguarded records that the database serves its clients, while its standbys can be neither observed nor waited for (N9).
func (p *Primary) Unguarded() {
	if p.now.Sub(p.observedAt) >= unguardedFor {
		p.distrust(p.Counted(), "may be missing commits, because the primary refuses hanode's connection")
	}
}

// Observe takes a sample of the primary.
func (p *Primary) Observe(now cluster.Instant, s Sample) {
	p.now, p.observed, p.observedAt = now, true, now
	if s.Restarted {
		p.samples, p.drainMark = nil, 0
		p.distrust(p.Counted(), "must catch up again, because the primary has restarted")
	}
	p.distrust(s.Lost, "has restarted, or has stopped acknowledging commits")
	if n := len(p.samples); n == 0 || p.samples[n-1].position < s.Position {
		p.samples = append(p.samples[max(n-maxSamples+1, 0):], sample{now, s.Position})
	}
	if s.Overridden {
		p.drainMark = 0
		p.distrust(p.Counted(), "may be missing commits, because the replication settings were changed outside hanode")
	}
	for i := range p.standbys {
		n, b := cluster.MemberNo(i), &p.standbys[i]
		if s.Lost.Has(n) { // waiting commits must return before it joins again
			b.restUntil = now.Add(joinPause)
		}
		at := slices.IndexFunc(s.Standbys, func(x Standby) bool { return x.Member == n })
		if b.connected = at >= 0 && !s.Standbys[at].Cloning; at >= 0 {
			stored := b.Position
			if b.Standby = s.Standbys[at]; b.unproven == "" && (b.join.active || p.facts.InSync.Has(n)) { // a new connection begins by reporting less
				b.Position = max(b.Position, stored)
			}
		} else {
			b.Streaming, b.Cloning = false, false
		}
		b.inherited = b.inherited && b.Position < p.samples[0].position
		near := b.Streaming && p.lag(b) <= joinLag
		switch {
		case b.join.active && b.join.askedAt == 0 && !near:
			b.join, b.restUntil = join{}, now.Add(joinPause)
		case near && !b.join.active && !p.facts.InSync.Has(n) && p.facts.Inc(n) != 0 && p.facts.Alone == 0 && !s.Overridden && now >= b.restUntil:
			b.join = join{active: true, inc: p.facts.Inc(n)}
			if !p.awaits(b) {
				b.join.mark = s.Position
			}
		}
	}
}

// lag is the time since the primary was first seen with a write that the standby does not have.
func (p *Primary) lag(b *standby) time.Duration {
	i := sort.Search(len(p.samples), func(i int) bool { return p.samples[i].position > b.Position })
	if i == len(p.samples) {
		return 0
	}
	return p.now.Sub(p.samples[i].at)
}

// awaits reports whether commits wait for a counted standby.
func (p *Primary) awaits(b *standby) bool {
	return !p.alone && (!p.spec.Async() || !p.observed || p.draining || b.inherited || p.lag(b) > p.spec.MaxLag+degradeGrace)
}

// Waits returns the standbys that commits must wait for (N1, N3).
func (p *Primary) Waits() Waits {
	w := Waits{Tenure: p.tenure}
	for _, n := range p.Counted().List() {
		if p.awaits(&p.standbys[n]) {
			w.Members = w.Members.With(n)
		}
	}
	w.Blocked = w.Members == 0 && p.spec.Strict()
	return w
}

// NeedsBarrier reports whether a join or a drain is waiting for Barrier.
func (p *Primary) NeedsBarrier() bool {
	joining := slices.ContainsFunc(p.standbys[:], func(b standby) bool { return b.join.active && b.join.mark == 0 })
	return p.observed && (joining || p.draining && p.drainMark == 0 && p.Waits().Members != 0)
}

// Barrier records that every commit after a position waits for the current Waits (N2).
func (p *Primary) Barrier(at Position) {
	for i := range p.standbys {
		if j := &p.standbys[i].join; j.active && j.mark == 0 {
			j.mark = at
		}
	}
	if p.draining && p.drainMark == 0 {
		p.drainMark = at
	}
}

// CaughtUp returns the requests for InSync that are due. Commits keep waiting for such a standby until the log has decided.
func (p *Primary) CaughtUp() (out []cluster.CaughtUp) {
	for i := range p.standbys {
		b := &p.standbys[i]
		j := &b.join
		first := j.askedAt == 0 && p.observed && b.Streaming && j.mark != 0 && b.Position >= j.mark
		if j.active && (first || j.askedAt != 0 && p.now.Sub(j.askedAt) >= askAgain) {
			j.askedAt = p.now
			out = append(out, cluster.CaughtUp{Run: cluster.Run{Member: cluster.MemberNo(i), Inc: j.inc}, Epoch: p.facts.Epoch, Gen: p.facts.Gen, Part: b.unproven != ""})
		}
	}
	return out
}

// Drain makes commits wait for the in-sync standbys in mode async, or ends that. A planned move then loses nothing.
func (p *Primary) Drain(on bool) { p.draining, p.drainMark = on && p.spec.Async(), 0 }

// Drained reports whether every in-sync standby has every acknowledged commit.
func (p *Primary) Drained() bool {
	return !slices.ContainsFunc(p.Counted().List(), func(n cluster.MemberNo) bool {
		b := &p.standbys[n]
		return b.unproven != "" || p.spec.Async() && (p.drainMark == 0 || b.Position < p.drainMark)
	})
}

// Steady reports whether the other nodes are exactly the standbys in sync, commits wait for all of them, and they keep up.
func (p *Primary) Steady() bool {
	var nodes cluster.MemberSet
	for _, peer := range p.facts.Peers {
		nodes = nodes.With(peer.Member)
	}
	return p.observed && !p.spec.Async() && p.facts.Alone == 0 && nodes == p.facts.InSync && !slices.ContainsFunc(p.inSync().List(), func(n cluster.MemberNo) bool {
		b := &p.standbys[n]
		return !b.Streaming || b.unproven != "" || p.lag(b) > 0
	})
}

// Progress is a standby as the status shows it.
type Progress struct {
	Standby
	Known    bool // the primary has just observed it
	LagBytes int64
	Lag      time.Duration
}

// Progress returns what is known about a standby.
func (p *Primary) Progress(n cluster.MemberNo) Progress {
	b := &p.standbys[n]
	out := Progress{Standby: b.Standby, Known: p.observed && b.connected && b.Position != 0}
	if out.Cloning = out.Cloning && p.observed; out.Known {
		if out.Lag = p.lag(b); p.spec.CountsBytes() {
			out.LagBytes = max(int64(p.samples[len(p.samples)-1].position-b.Position), 0)
		}
	}
	return out
}

// Copies returns the reports from which the core decides on a Degrade.
func (p *Primary) Copies() (out []cluster.Copy) {
	counted := p.Counted()
	all := counted
	for _, peer := range p.facts.Peers {
		all = all.With(peer.Member)
	}
	for _, n := range all.Without(p.self.Member).List() {
		b := &p.standbys[n]
		c := cluster.Copy{Member: n, Connected: p.observed && b.connected, LagBytes: p.Progress(n).LagBytes, Drop: b.unproven}
		switch lag := p.lag(b); {
		case !counted.Has(n):
		case !p.observed:
			c.Connected = true
		case p.spec.Async() && lag > p.spec.MaxLag:
			c.Drop = fmt.Sprintf("is behind by more than max_lag = %s", p.spec.MaxLag)
		case p.awaits(b):
			c.WaitingMs = lag.Milliseconds()
		default:
			c.Connected = true // nothing waits for it, so only its lag counts
		}
		out = append(out, c)
	}
	return out
}
