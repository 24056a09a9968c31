// Package snapshot gives readers an immutable copy of what a member knows.
//
// Only the member's event loop may touch the core, and that loop also renews the leases. A reader
// therefore takes a copy, and does its work elsewhere. The values in one snapshot belong to one moment.
//
// Snapshots share their state until the log advances, so readers must not modify it.
package snapshot

import (
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
)

// Source takes snapshots. Its methods wait for the event loop, and must not be called on it.
type Source interface {
	// Snapshot is cheap: unless the log has advanced, its cost does not depend on the number of services.
	Snapshot() *Snapshot
	// Detail also evaluates the named services, and DetailAll evaluates every service.
	Detail(services ...string) *Detail
	DetailAll() *Detail
	// Shared lists the services that have two sites.
	Shared() []Shared
}

// News reports the progress of the log on this member.
type News interface {
	// Wait calls done now and after each log entry. It returns false if ctx ends first, or if the member
	// has stopped, because done may then have judged an empty snapshot.
	Wait(ctx context.Context, done func() bool) bool
	// Reached reports whether the log has been applied up to an index.
	Reached(index uint64) bool
}

// Snapshot is the replicated state, and what one member knows about the others.
// Its methods answer like those of decide.Core with the same names. It is safe for concurrent use.
type Snapshot struct {
	err          error
	state        *state.State
	now          cluster.Instant
	wall         time.Time
	self, leader cluster.MemberNo
	joined       bool
	quorum       quorum
	peers        []peer // by member number
}

type quorum struct {
	reachable, total, needed int
	ok                       bool
	lostFor                  time.Duration
}

type peer struct {
	alive, older, alone bool
	age                 time.Duration
	run, stopped        cluster.Incarnation
}

// Take returns a snapshot of a core. st is the result of CopyState for the core's current state.
func Take(c *decide.Core, st *state.State, now cluster.Instant, wall time.Time) *Snapshot {
	s := &Snapshot{state: st, now: now, wall: wall, self: c.Self(), leader: c.Leader(), joined: c.Joined()}
	q := &s.quorum
	q.reachable, q.total, q.needed, q.ok = c.Quorum()
	q.lostFor = c.QuorumLost(now)
	s.peers = make([]peer, len(st.Members)+1)
	for i := range s.peers {
		n := cluster.MemberNo(i)
		s.peers[i] = peer{alive: c.Alive(n), older: c.Older(n), alone: c.WritesAlone(n), age: c.Age(n), run: c.RunOf(n), stopped: c.StoppedRun(n)}
	}
	return s
}

// Err returns why no snapshot could be taken. The state is then empty, and there is no quorum.
func (s *Snapshot) Err() error { return s.err }

// State returns the replicated state, which must not be modified.
func (s *Snapshot) State() *state.State { return s.state }

// Now returns when the snapshot was taken, by the clock of the leases.
func (s *Snapshot) Now() cluster.Instant { return s.now }

// Wall returns when the snapshot was taken, by the wall clock.
func (s *Snapshot) Wall() time.Time { return s.wall }

// Self returns this member's number, or 0 if the log has not named it yet.
func (s *Snapshot) Self() cluster.MemberNo { return s.self }

// Leader returns the Raft leader, or 0.
func (s *Snapshot) Leader() cluster.MemberNo { return s.leader }

// Joined reports whether the log has admitted this run of the daemon.
func (s *Snapshot) Joined() bool { return s.joined }

// Quorum counts the voters, and reports whether the reachable ones are a majority.
func (s *Snapshot) Quorum() (reachable, total, needed int, ok bool) {
	return s.quorum.reachable, s.quorum.total, s.quorum.needed, s.quorum.ok
}

// QuorumLost returns how long this member has been without a quorum, or 0.
func (s *Snapshot) QuorumLost() time.Duration { return s.quorum.lostFor }

// Alive reports whether this member can reach another one.
func (s *Snapshot) Alive(n cluster.MemberNo) bool { return s.peer(n).alive }

// Age returns how long ago any member received a heartbeat from n, or plan.Never.
func (s *Snapshot) Age(n cluster.MemberNo) time.Duration { return s.peer(n).age }

// RunOf returns the incarnation in a member's latest heartbeat, or 0.
func (s *Snapshot) RunOf(n cluster.MemberNo) cluster.Incarnation { return s.peer(n).run }

// StoppedRun returns the last run of another member that announced its shutdown, or 0.
func (s *Snapshot) StoppedRun(n cluster.MemberNo) cluster.Incarnation { return s.peer(n).stopped }

// ShutDown reports whether the latest run of another member has announced its shutdown.
func (s *Snapshot) ShutDown(n cluster.MemberNo) bool {
	return s.RunOf(n) != 0 && s.RunOf(n) == s.StoppedRun(n)
}

// WritesAlone reports whether a member has left a replica behind without recording that in the log.
func (s *Snapshot) WritesAlone(n cluster.MemberNo) bool { return s.peer(n).alone }

// Older reports whether a member runs a version that supports fewer services.
func (s *Snapshot) Older(n cluster.MemberNo) bool { return s.peer(n).older }

func (s *Snapshot) peer(n cluster.MemberNo) peer {
	if int(n) >= len(s.peers) {
		return peer{age: plan.Never}
	}
	return s.peers[n]
}

// IdleUnless returns at once if busy returns true, and otherwise after the next log entry. It is for workers that
// pause between their rounds. With News.Wait, they would have the state copied after every entry of a burst.
func IdleUnless(ctx context.Context, news News, busy func() bool) {
	calls := 0
	news.Wait(ctx, func() bool {
		calls++
		return calls > 1 || busy()
	})
}
