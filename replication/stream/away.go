package stream

import (
	"cmp"
	"errors"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/loss"
)

// While a service is at the other site, its standbys here follow the active there. They judge
// frames by that site's log, under the numbers that they have there as guests. Journal, history and
// trees name no member, so the same run of a copy goes on when the service comes or goes.

var errOtherSite = errors.New("according to the cluster log on this node, the service is running at another site")

// followedClusterLocked is the cluster whose active this copy follows.
func (run *copyRun) followedClusterLocked() string {
	if run.away != nil {
		return run.away.Cluster
	}
	return run.cfg.Cluster
}

// setFactsLocked gives the standby the facts of the site that has the service.
func (s *standbyCopy) setFactsLocked(f *insync.Facts) {
	was, followed := s.away, s.followedClusterLocked()
	if s.away = nil; f.Away {
		s.away = cmp.Or(f.Source, new(cluster.Source))
		f = &s.away.Facts
	}
	switch {
	case followed != s.followedClusterLocked():
		s.standby.ChangeLog()
		s.far, s.detour, s.apart = farCopies{}, detour{}, ""
		s.giveUpSourceLocked()
	case was != nil && f.Holder.Member != 0 && f.Holder != was.Facts.Holder:
		s.giveUpSourceLocked() // a dead active does not hang up
	}
	s.standby.SetFacts(*f)
}

// giveUpSourceLocked ends the session, and has the next source called at once.
func (s *standbyCopy) giveUpSourceLocked() {
	s.calls = dialing{}
	if s.source != nil {
		s.source.over = true
		cut(s.source.conn)
	}
}

// callLocked asks for a connection to the other site's active while there is none, less and less
// often.
func (s *standbyCopy) callLocked(now cluster.Instant) {
	switch {
	case s.away == nil || s.away.Facts.Holder.Member == 0 || s.cfg.Events.Call == nil || s.failed != nil:
	case s.source != nil:
		if s.source.begun && !s.source.over {
			s.calls.wait = dialEvery
		}
	case now.Sub(s.calls.at) >= s.calls.wait:
		s.calls = dialing{now, min(max(2*s.calls.wait, dialEvery), dialAtMost)}
		s.queueEvent(s.cfg.Events.Call)
	}
}

// asGuest makes a hello that of a guest of the other site. It says whether this copy follows there.
func (s *Stream) asGuest(h *hello) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.away == nil || h.Leads {
		return false
	}
	h.Cluster, h.Run, h.Discards = s.away.Cluster, s.away.Self, s.copy.discardsLocked()
	return true
}

// maySendTo reports whether the active node may change a replica. One at another site or of an older version may be held (hold.go), and
// the reason is kept for the status.
func (s *Stream) maySendTo(mine, peer *hello) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, why := peer.Run.Member, ""
	if !peer.Gated && !peer.Leads {
		why = held(loss.WhyNeedsGate(mine.History))
	}
	if why == "" && s.active.Facts().Remote(m) {
		why = whyApart(mine, peer)
	}
	if why != "" {
		s.followers.refused[m] = resting{why: why}
	}
	return why == ""
}
