package stream

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/queue"
)

const tickEvery = 25 * time.Millisecond

// Errors of a Log. They carry the errno for the caller of the file system.
var (
	errDeposed = fmt.Errorf("this node is no longer active: %w", syscall.EIO)
	errStandby = fmt.Errorf("this node is a standby: %w", syscall.EROFS)
)

// Stream is the log of one service. Make it with New, then Run.
//
// It joins three parts and does what concerns them all: it spreads what the log says, a promotion
// hands the trees on from the standby's copy to the log of the active, and a failure ends
// everything.
type Stream struct {
	*copyRun
	log       *activeLog
	followers *followers
	copy      *standbyCopy
	running   chan struct{} // closed when Run has begun

	// With mu held.
	conns         map[net.Conn]struct{}
	closing       bool
	promotedAfter *uint64 // the last operation before the promotion; nil until then
}

// New makes the stream of a copy. Nothing runs before Run.
func New(c Config) (*Stream, error) {
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("cannot set up replication for service %s: %w", c.Service, err)
	}
	last := c.Journal.Last().Seq
	modes := make([]insync.Mode, len(c.Volumes))
	for i, v := range c.Volumes {
		modes[i] = v.Mode
	}
	var flag insync.Flag
	if a := c.State.Alone; a != nil {
		flag = *a
	}
	run := &copyRun{cfg: c, chores: queue.New(), events: make(chan func(), 1024), packing: new(packing),
		active: insync.NewActive(c.Self, modes, c.AloneDisk, last, flag)}
	s := &Stream{copyRun: run, conns: map[net.Conn]struct{}{}, running: make(chan struct{})}
	run.whole = s
	run.disk = ownDisk{copyRun: run, state: c.State, inTrees: s.inTrees}
	run.disk.bulk.behind, run.disk.bulk.use = make(chan struct{}, 1), s.bulkUse
	c.Journal.LeaveFree(run.disk.headroom)
	run.disk.state.History = c.State.History.Cut(last)
	s.copy = newStandbyCopy(run, last)
	s.log, s.followers = newActiveLog(run, last), newFollowers(run, last)
	s.log.followers, s.followers.log = s.followers, s.log
	return s, nil
}

// Run works until ctx ends, and leaves nothing behind. Connections are closed, and what waits ends with an error.
func (s *Stream) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	s.ctx = ctx
	s.clock.Store(int64(s.cfg.Now()))
	s.mu.Unlock()
	close(s.running)
	for _, f := range []func(context.Context){s.chores.Run, s.runEvents, s.log.runFlusher, s.copy.runApplier, s.disk.runCheckpoints, s.disk.runWriteBehind, s.runTicks, s.followers.runBatches} {
		s.wg.Go(func() { f(ctx) })
	}
	<-ctx.Done()
	s.mu.Lock()
	s.closing = true
	if s.failed == nil {
		s.failed = errDeposed
	}
	s.active.Fence("the process is exiting")
	for c := range s.conns {
		cut(c)
	}
	s.wakeLocked()
	s.mu.Unlock()
	s.wg.Wait()
	return nil
}

// Shutdown makes the copy durable and notes that it ended in good order. Run has returned.
func (s *Stream) Shutdown() error {
	pos := s.inTrees()
	if err := s.disk.syncTrees(); err != nil {
		return err
	}
	if err := s.cfg.Journal.Checkpoint(pos); err != nil {
		return err
	}
	if err := s.cfg.Journal.Sync(); err != nil {
		return err
	}
	s.disk.raiseSerial(false)
	s.mu.Lock()
	whole := pos == s.cfg.Journal.Last().Seq && s.copy.trees.settled
	s.mu.Unlock()
	return s.disk.store(func(st *journal.State) { st.Clean, st.Whole = !st.Inconsistent, whole && !st.Inconsistent })
}

// runTicks lets the core look at the clock, and asks for connections that are missing.
func (s *Stream) runTicks(ctx context.Context) {
	t := time.NewTicker(tickEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			now := s.cfg.Now()
			s.clock.Store(int64(now))
			s.mu.Lock()
			s.performLocked(s.active.Tick(now))
			s.followers.noteSpareLocked()
			s.log.wakeWaitersLocked()
			s.followers.dialLocked()
			s.followers.letGoLocked()
			s.copy.callLocked(now)
			s.copy.applyDeferredLocked()
			s.mu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

func (s *Stream) wakeLocked() {
	s.log.wakeLocked()
	s.copy.wakeLocked()
	s.followers.wakeLocked()
}

// fail ends everything: the own disk does not do what it must.
func (s *Stream) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil {
		return
	}
	s.failed = fmt.Errorf("%w: %w", err, syscall.EIO)
	s.cfg.Log.Error("the replica is no longer usable", "why", err)
	s.copy.tellFailedLocked(err)
	s.performLocked(s.active.Fence(err.Error()))
	for c := range s.conns {
		if s.copy.source == nil || c != s.copy.source.conn { // that one hangs up when it has heard why
			cut(c)
		}
	}
	s.wakeLocked()
}

// SetFacts takes what the log says now, as this member's daemon has applied it.
func (s *Stream) SetFacts(f insync.Facts) {
	if f.Grant == 0 {
		f.Grant = f.Epoch
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disk.minFree.Store(f.MinFree)
	s.disk.leaveFree.Store(f.LeaveFree)
	wasAway := s.away != nil
	if s.copy.setFactsLocked(&f); wasAway && s.away == nil {
		s.copy.tries.Begun() // a failure to follow the other site must not count against a promotion
	}
	s.performLocked(s.active.SetFacts(s.cfg.Now(), f))
	s.followers.noteSpareLocked()
	s.log.wakeLocked()
	s.copy.wakeLocked()
}

// performLocked carries out what the core wants. What takes time is a chore.
func (s *Stream) performLocked(acts []insync.Action) {
	ev := &s.cfg.Events
	for _, a := range acts {
		switch a := a.(type) {
		case insync.Deposed:
			if s.failed == nil {
				s.failed = errDeposed
			}
			s.cfg.Log.Warn("this node is no longer active", "why", a.Why)
			if ev.Deposed != nil {
				s.queueEvent(func() { ev.Deposed(a.Why) })
			}
			s.followers.hangUpLocked()
			s.wakeLocked()
		case insync.Turned:
			s.log.turnLocked(a.Epoch, a.Gen)
		case insync.StoreAlone:
			s.chores.Add(func() { s.storeAlone(a.Flag) })
		case insync.AskSync:
			s.followers.askSyncLocked(a.Member, a.Seq)
		case insync.CaughtUp:
			if ev.CaughtUp != nil {
				s.queueEvent(func() { ev.CaughtUp(a.Run, a.Epoch, a.Gen) })
			}
		case insync.WantDegrade:
			if ev.WantDegrade != nil {
				s.queueEvent(func() { ev.WantDegrade(a.Member, a.Why) })
			}
		case insync.Go:
			s.followers.letBeginLocked(a.Session)
		case insync.Drop:
			s.followers.dropLocked(a.Session, a.Why)
		}
	}
}
