package memory

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/memory/wire"
)

// pageAhead is how long the page may name an epoch that SetFacts has not: the daemon writes the page of a Bump first.
const pageAhead = 2 * time.Second

// mayAct says why no checkpoint is taken now, if so.
func (s *Server) mayAct() error {
	var since time.Time
	for {
		again, err := s.mayActNow()
		if !again {
			return err
		}
		if since.IsZero() {
			since = time.Now()
		} else if time.Since(since) > pageAhead {
			return refuse(wire.NotActive, "fenced: the deadline page of service %s belongs to a different epoch", s.cfg.Service)
		}
		time.Sleep(200 * time.Microsecond)
	}
}

// mayActNow says besides whether to look again: the page was written meanwhile, or is ahead of what is known here.
func (s *Server) mayActNow() (again bool, err error) {
	s.mu.Lock()
	role, tenure := s.role, s.act.Facts().Tenure()
	s.mu.Unlock()
	switch role {
	case wire.Active:
	case wire.Fenced:
		return false, s.fencedError()
	default:
		return false, refuse(wire.NotActive, "this node is a standby for service %s: only the active node can create checkpoints", s.cfg.Service)
	}
	if s.page == nil {
		return false, nil
	}
	snap := s.page.Load()
	now := s.clock()
	at := tenure.Place(snap.Epoch)
	if snap.State == page.Active && !snap.MayAct(now) {
		if s.page.Load() != snap {
			return true, nil // it may have been extended before the clock was read
		}
		s.Fence() // the application is told that it is over: it stays so, whatever the page says later
	}
	switch {
	case snap.MayAct(now) && at != cluster.Before:
		return at == cluster.Ahead, nil
	case snap.State == page.Draining:
		return false, refuse(wire.NotActive, "fenced: a switchover of service %s is in progress, and this node is no longer active in epoch %d", s.cfg.Service, snap.Epoch)
	default:
		return false, refuse(wire.NotActive, "fenced: the lease of service %s (epoch %d) has expired on this node; nothing has been acknowledged since then", s.cfg.Service, snap.Epoch)
	}
}
