package stream

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/loss"
)

// standbyCopy is this copy while another node leads: it accepts the source's records into the
// journal, applies them to the trees behind that, and settles the trees when nothing of an earlier
// run is left to redo.
//
// One source at a time is followed: a new connection waits until the session of the one before has
// ended. No frame is accepted once promoted is set, and what was accepted is applied before the
// promotion goes on.
type standbyCopy struct {
	*copyRun

	// With mu held.
	standby  *insync.Standby // decides what may be accepted
	promoted bool            // a promotion has begun
	source   *source
	waiting  *source // for the end of that session
	sessions uint64  // how many have begun
	trees    treeProgress
	dirty    bool // the trees may hold more than the journal says
	tries    insync.Tries
	heldBack time.Duration // for how long nothing was accepted because the applier was slow
	recorded uint64        // bytes of records since the start
	reach    Reach         // of a copy at another site
	calls    dialing       // of the other site
	detour   detour
	apart    string // why it does not follow the active: see hold.go
	lateHold lateHold
	judged   loss.Replica // the active node about which the gate was asked last
	undoing  *undoing

	preserving    preservation
	rollingBack   bool
	rollbackSteps atomic.Uint64 // not guarded by mu

	news    sync.Cond // facts or role have changed, or the applier has come on
	toApply sync.Cond // the journal has grown, or the applier may go on
}

// treeProgress is how far the trees are.
//
// Unless a resync is under way, they hold every operation up to applied, and of later ones none
// beyond touched. Only the applier changes them: who does it in another way, or cuts the journal,
// pauses it first. A promotion takes them from it.
type treeProgress struct {
	applied   uint64
	touched   uint64 // up to where operations may have been applied
	settleAt  uint64 // up to there operations may have been applied before: then the trees settle
	settled   bool
	settling  bool // the applier is settling them
	paused    bool // the applier must not touch the trees
	busy      bool // it does
	busySince cluster.Instant
	speed     applierSpeed
	err       error             // why the applier does not come on
	missing   map[missingID]int // names that the redo after a resync has met, of inodes that are not here
}

func newStandbyCopy(run *copyRun, last uint64) *standbyCopy {
	s := &standbyCopy{copyRun: run, dirty: run.cfg.Dirty, standby: insync.NewStandby(run.disk.state.Epoch, last)}
	s.trees = treeProgress{applied: run.cfg.Journal.Applied(), touched: last, settleAt: last, paused: run.disk.state.Inconsistent, speed: unknownSpeed, missing: map[missingID]int{}}
	s.news.L, s.toApply.L = &run.mu, &run.mu
	s.reach.At = run.cfg.Complete
	return s
}

// wakeLocked has everybody look again who waits for something here.
func (s *standbyCopy) wakeLocked() {
	s.news.Broadcast()
	s.toApply.Broadcast()
}

// endFollowingLocked is the beginning of a promotion: from here on no frame is accepted.
func (s *standbyCopy) endFollowingLocked() {
	s.promoted = true
	s.news.Broadcast()
	if s.source != nil {
		s.source.conn.Close()
		if s.source.interrupt != nil {
			s.source.interrupt()
		}
	}
}

// applyAccepted returns when the source has gone and everything that was accepted is applied. The
// trees are the caller's then.
func (s *standbyCopy) applyAccepted(ctx context.Context) error {
	defer s.wakeAtEnd(ctx, &s.news)()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.failed == nil && ctx.Err() == nil && s.trees.err == nil && !s.disk.state.Inconsistent && (s.source != nil || s.trees.applied < s.cfg.Journal.Last().Seq || s.trees.busy) {
		s.toApply.Broadcast()
		s.news.Wait()
	}
	s.trees.paused = true
	if s.disk.state.Inconsistent { // the other site does not ask this site's log before it begins one
		return errors.New("a resync of this replica has started in the meantime")
	}
	return errors.Join(s.failed, ctx.Err(), s.trees.err)
}

// followAgain is the end of a promotion that does not take place.
func (s *standbyCopy) followAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.promoted, s.trees.paused = false, s.disk.state.Inconsistent
	s.toApply.Broadcast()
}
