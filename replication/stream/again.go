package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/journal"
)

// A copy that cannot be brought forward is tried again by itself, less and less often, and in another way when one does not lead on (insync.Tries). While it rests it
// refuses its source with the reason, and says when to come again; the active shows the reason.
const (
	askAgain = 10 * time.Second // at most: an operator may have ordered something meanwhile
	holdMost = time.Second      // how long a refusal is held back: an active that does not know when to come again comes at once
)

// restForLocked says for how long nobody is followed, and why.
func (s *standbyCopy) restForLocked() (time.Duration, string) {
	if s.apart != "" {
		return askAgain, s.apart
	}
	if s.trees.err != nil && !s.tries.GivenUp() {
		return holdMost, s.tries.Why()
	}
	return s.tries.Rest(s.cfg.Now()), s.tries.Why()
}

// refuseFor ends a session that would lead to nothing now. What the source sends meanwhile is read: its writers must not wait, and with unread data the end of the
// connection would overtake the refusal.
func (s *standbyCopy) refuseFor(ctx context.Context, w *wire, rest time.Duration, why string) error {
	held := min(rest, holdMost)
	w.conn.SetReadDeadline(time.Now().Add(held + holdMost))
	over := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, w.r)
		close(over)
	}()
	select {
	case <-time.After(held):
		w.refuse(refusal{Why: why, Later: true, AfterMs: max(min(rest-held, askAgain).Milliseconds(), 1)})
	case <-over:
	case <-ctx.Done():
		w.conn.Close()
	}
	<-over
	return errRests
}

// errRests ends a session of a copy that rests. It is no news.
var errRests = errors.New("replication to this replica will be retried later")

// noteNoRoom takes an error of the journal that only says that the disk is full: the copy is whole, and takes more when there is room.
func (s *standbyCopy) noteNoRoom(err error) bool {
	if !journal.NoRoom(err) {
		return false
	}
	why := s.worded(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteRepairErrorLocked(err)
	if s.disk.state.Inconsistent {
		s.tries.NotCompared(s.cfg.Now(), 0, why)
	} else {
		s.tries.NotCarriedOut(why, true)
	}
	return true
}

// lostConn says whether an error is that of a connection, which says nothing of this copy.
func lostConn(err error) bool {
	for _, is := range []error{net.ErrClosed, os.ErrClosed, os.ErrDeadlineExceeded, io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, context.Canceled, errDeposed,
		syscall.ECONNRESET, syscall.EPIPE, syscall.ETIMEDOUT} {
		if errors.Is(err, is) {
			return true
		}
	}
	return false
}

// noteNotCompared notes that a comparison has ended early.
func (s *standbyCopy) noteNotCompared(began cluster.Instant, err error) {
	why := s.worded(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteRepairErrorLocked(err)
	var no errRefused
	if errors.As(err, &no) {
		return // the next session goes on in another way, or the source is told why not
	}
	if now := s.cfg.Now(); s.failed == nil && !lostConn(err) {
		s.tries.NotCompared(now, now.Sub(began), why)
		err = fmt.Errorf("%s; retrying in %v", why, s.tries.Rest(now).Round(time.Second))
	}
	s.cfg.Log.Warn("the resync of this replica was interrupted", "why", err)
}

// noteNotCarriedOutLocked notes that an operation of the journal could not be done, and says when to try again.
func (s *standbyCopy) noteNotCarriedOutLocked(err error, why string, comparing bool) time.Duration {
	if comparing {
		s.noteRepairErrorLocked(err)
		s.tries.NotCompared(s.cfg.Now(), 0, why)
		return time.Second
	}
	known := s.tries.GivenUp()
	wait := s.tries.NotCarriedOut(why, journal.NoRoom(err))
	switch {
	case known:
	case s.tries.GivenUp():
		s.cfg.Log.Error("cannot apply the journal on the standby; resyncing from the active node", "why", why)
	default:
		s.cfg.Log.Error("cannot apply the journal on the standby", "why", why, "again_in", wait)
	}
	return wait
}
