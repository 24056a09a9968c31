package service

import (
	"sync"

	"github.com/hanode/hanode/cluster"
)

// offer is the tenure to which clients may be sent: the present one, once it has become ready.
type offer struct {
	mu      sync.Mutex
	grant   cluster.Epoch // 0: none
	changed chan struct{} // nil: nobody waits
}

// Serving is the epoch with which the present tenure began, once the service has become ready in
// it; else 0. The channel is closed when that, or the spec, may have changed.
func (s *Runner) Serving() (cluster.Epoch, <-chan struct{}) {
	s.offer.mu.Lock()
	defer s.offer.mu.Unlock()
	if s.offer.changed == nil {
		s.offer.changed = make(chan struct{})
	}
	return s.offer.grant, s.offer.changed
}

// beginOffer takes note that the tenure of e has become ready, unless it is over already.
func (s *Runner) beginOffer(e cluster.Epoch) {
	s.offer.change(func() {
		if s.isCurrent(e) {
			s.offer.grant = cluster.Epoch(s.grant.Load())
		}
	})
}

func (s *Runner) endOffer() { s.offer.change(func() { s.offer.grant = 0 }) }

// change runs f under the lock, and wakes the callers of Serving.
func (o *offer) change(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f()
	if o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
}
