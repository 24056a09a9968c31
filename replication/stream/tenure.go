package stream

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/loss"
)

// Lead makes this copy the active's in the epoch that the facts name: the tail of the journal is applied, epoch and generation are made durable,
// ids are given from a new base, and Submit works. It returns the position of the last operation. A replica in repair first rolls
// back to its last consistent state.
func (s *Stream) Lead(ctx context.Context, epoch cluster.Epoch) (cluster.Position, error) {
	s.mu.Lock()
	if err := s.active.MayLead(epoch, s.disk.state.Epoch, !s.disk.state.Inconsistent || s.disk.state.Preserved != nil); err != nil || s.failed != nil {
		s.mu.Unlock()
		return cluster.Position{}, errors.Join(err, s.failed)
	}
	if _, err := s.copy.inheritedLocked(); err != nil {
		s.mu.Unlock()
		return cluster.Position{}, fmt.Errorf("%w: %w", err, insync.ErrLed)
	}
	s.copy.endFollowingLocked()
	s.mu.Unlock()
	err := s.copy.rollBackForPromotion(ctx)
	if err == nil {
		err = s.copy.applyAccepted(ctx)
	}
	if err == nil {
		err = s.ready(epoch)
	}
	if err != nil {
		s.copy.followAgain()
		return cluster.Position{}, fmt.Errorf("promotion in epoch %d failed: %w", epoch, err)
	}
	return s.cfg.Journal.Last(), nil
}

func (s *Stream) ready(epoch cluster.Epoch) error {
	var top replication.FileID
	left := make([][]replication.FileID, len(s.cfg.Volumes))
	if err := s.copy.settleTrees(); err != nil {
		return err
	}
	for i, v := range s.cfg.Volumes {
		left[i] = v.Tree.InLimbo()
		top = max(top, v.Tree.MaxID())
	}
	s.mu.Lock()
	gen, last, next := s.active.Facts().Gen, s.cfg.Journal.Last().Seq, s.disk.state.NextID
	dirty, altered := s.copy.dirty, s.disk.state.Distrusted != ""
	if s.followers.exactBefore = 0; s.disk.state.Suspect {
		s.followers.exactBefore = s.disk.state.ExactFrom
	}
	inherited, err := s.copy.inheritedLocked()
	s.mu.Unlock()
	if err != nil {
		return err
	}
	base := replication.FirstID(max(top, next), epoch)
	for _, v := range s.cfg.Volumes {
		v.Tree.SetIDBase(base)
	}
	turn := s.cfg.newTurn(cluster.Position{Epoch: epoch, Gen: gen, Seq: last + 1})
	turn.Inherited, turn.Altered = inherited, altered
	err = s.disk.store(func(st *journal.State) {
		at := st.History.Last(last)
		turn.NewVolumes = loss.NameVolumes(st.Describe(0, at), st.Changes.NewAfter(at.Epoch))
		if inherited == replication.NoGuarantee {
			st.NoteUnprovenPromotion(at.Epoch)
		}
		st.Epoch, st.Gen, st.NextID, st.Clean = epoch, gen, base, false
		if dirty || st.UncleanAt > last { // a rollback can leave it beyond the journal
			st.UncleanAt = last + 1
		}
		st.ExactFrom, st.Suspect = exactFromAtPromotion(st, dirty, last+1), false
		st.Origin = cmp.Or(st.Origin, rand.Text())
		st.History, st.Distrusted, st.Discard, st.Reached = st.History.Append(turn), "", nil, cluster.Position{}
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.active.Facts()
	if s.failed != nil || f.Grant > epoch || f.Holder != s.cfg.Self {
		s.active.Fence("another epoch was granted in the meantime")
		return errors.Join(errDeposed, s.failed)
	}
	s.promotedAfter = &last
	s.log.beginLocked(epoch, gen, last)
	s.followers.beginLocked(last)
	s.active.Durable(s.cfg.Journal.Durable())
	s.performLocked(s.active.Lead(last))
	s.log.markLocked(turn)
	if f.Epoch != epoch || f.Gen != gen { // it went on while the state was stored
		s.log.turnLocked(f.Epoch, f.Gen)
	}
	s.log.flushLater()
	s.copy.wakeLocked()
	s.wg.Go(func() { s.forget(left) })
	return nil
}

// forget takes away, on every copy, what was open without a name on the old active: nobody has it open any more. What it does not get to is
// met by the next promotion.
func (s *Stream) forget(left [][]replication.FileID) {
	for i, ids := range left {
		l := s.Log(uint8(i + 1))
		for _, id := range ids {
			op := replication.Op{Kind: replication.Forget, ID: id}
			seq, err := l.Submit(&op)
			if err == nil {
				err = l.Wait(seq)
			}
			if err != nil {
				return
			}
			_, err = s.cfg.Volumes[i].Tree.ApplyRecord(&op, seq)
			l.Done(seq, err)
		}
	}
}

// Drain holds new operations back and returns when all others are done and accepted by everybody that is needed; how far it came. Undrain lets go.
// A copy that leads nothing has nothing in flight.
func (s *Stream) Drain(ctx context.Context) (cluster.Position, error) { return s.log.drain(ctx) }

// Undrain is a move that does not take place.
func (s *Stream) Undrain() { s.log.undrain() }

// Carried returns when every operation that was submitted before the call is in the active's trees, or ctx ends, or the stream has failed. Until then a standby may
// be ahead of them: it applies what it has accepted, and the active what is acknowledged.
func (s *Stream) Carried(ctx context.Context) { s.log.awaitApplied(ctx) }

// GoAlone lets the active go on without any standby while sticky. The daemon orders it only as long as it has not proposed the end of sticky.
func (s *Stream) GoAlone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.followers.hangUpBusyLocked() // the other side is silent, and the flusher hangs in its connection: the flag is stored behind it
	s.performLocked(s.active.GoAlone())
}

func (s *Stream) storeAlone(f insync.Flag) {
	err := s.disk.store(func(st *journal.State) {
		st.Alone = nil
		if f != (insync.Flag{}) {
			st.Alone = &f
		}
	})
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.performLocked(s.active.AloneStored(f))
	s.followers.noteSpareLocked()
	s.log.wakeWaitersLocked()
}

// Fence ends the tenure: everything pending ends with EIO, and nothing is acknowledged later.
func (s *Stream) Fence(why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	acts := s.active.Fence(why)
	if s.failed == nil {
		s.failed = errDeposed
	}
	s.performLocked(acts)
	s.wakeLocked()
}

// inTrees is up to where the trees hold everything.
func (s *Stream) inTrees() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active.Leads() || s.copy.promoted && s.log.applied.low > 0 {
		return min(s.log.applied.low, s.log.written)
	}
	return s.copy.trees.applied
}
