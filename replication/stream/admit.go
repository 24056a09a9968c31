package stream

import (
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
)

var errOutdatedPlan = errors.New("the source's plan is outdated, because this replica has changed since the connection was made")

// errResting refuses a source for a time.
type errResting struct {
	rest time.Duration
	why  string
}

func (e errResting) Error() string { return e.why }

func (s *standbyCopy) basisLocked() insync.Basis {
	return insync.Basis{Sessions: s.sessions, Last: s.cfg.Journal.Last(), Dirty: s.dirty || s.disk.state.Inconsistent || s.tries.GivenUp()}
}

// admit makes a connection the one from which this replica is changed (D24). It ends the current session and waits for it.
// Only the newest connection waits, because the source has given up all earlier ones.
func (s *standbyCopy) admit(src *source, mine, peer *hello) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.whyNotSourceLocked(mine, peer); err != nil { // without disturbing the current session
		return err
	}
	s.waiting = src
	if old := s.source; old != nil {
		old.conn.Close()
		old.over = true
	}
	s.news.Broadcast()
	for s.source != nil && s.waiting == src && s.failed == nil && !s.promoted {
		s.news.Wait()
	}
	if s.waiting != src {
		return errors.New("the source has made a newer connection")
	}
	s.waiting = nil
	if err := s.whyNotSourceLocked(mine, peer); err != nil {
		return err
	}
	if !src.basis.Allows(insync.PlanTail, s.basisLocked()) {
		return errOutdatedPlan
	}
	if peer.Leads { // a relay forwards the data of the active node that was judged last
		s.judgeSourceLocked(peer)
	}
	if rest, why := s.restForLocked(); rest > 0 {
		return errResting{rest, why}
	}
	s.source = src
	if s.guestLocked() {
		src.mode, src.line = insync.Async, s.lineLocked(Host) // nobody waits for this copy
	}
	src.full = s.dirty || s.disk.state.Inconsistent || s.tries.Distrusted()
	return nil
}

// whyNotSourceLocked refuses a peer regardless of its plan. Such a peer never ends a hold.
func (s *standbyCopy) whyNotSourceLocked(mine, peer *hello) error {
	ended := s.followedFactsLocked().Tenure().Place(peer.Epoch) == cluster.Before
	switch {
	case s.failed != nil || s.promoted:
		return refusal{Epoch: s.standby.Epoch(), Why: fmt.Sprintf("this replica cannot accept data at the moment: %v", s.failed), Later: true}
	case peer.Cluster != s.followedClusterLocked():
		return refusal{Why: errOtherSite.Error(), Later: true}
	case !peer.Leads:
	case !ended && s.away != nil && whyApart(peer, mine) != "": // a site that was rolled back has an older epoch, too
		s.holdLocked(whyApart(peer, mine))
		return errResting{askAgain, s.apart}
	case ended || peer.Epoch < s.disk.state.Epoch:
		return refusal{Epoch: s.standby.Epoch(), Why: fmt.Sprintf("epoch %d is outdated: this member has already seen epoch %d", peer.Epoch, s.standby.Epoch())}
	}
	return nil
}
