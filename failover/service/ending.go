package service

import (
	"context"
	"errors"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/page"
)

// ending is how the service has ended here. The goroutine that ends it writes it before it closes shut, and the runner before it closes ended.
type ending struct {
	shut    chan struct{}   // closed when the gate was ordered to shut:
	ajar    error           // it did not take the order,
	passes  cluster.Instant // and shuts by itself then
	ended   chan struct{}   // closed when the runner has ended:
	unended error           // why something of the service may still act
	flushed bool            // its volumes were drained
}

// ShutForGood shuts page and gate of a service that ends here, whatever its tenure. Its runner is to be ended next.
func (s *Runner) ShutForGood() {
	s.active.Store(false)
	s.Page.Set(cluster.Epoch(s.epoch.Load()), 0, page.Draining)
	if s.ajar = s.w.Gate.Close(s.No); s.ajar != nil {
		s.passes = cluster.Instant(s.until.Load())
		s.gateFailed(s.ajar)
	}
	close(s.shut)
}

// TellShut answers an order to shut the service that came while it was being ended: when that is done.
func (s *Runner) TellShut(ctx context.Context, e cluster.Epoch) {
	<-s.shut
	<-s.ended
	s.w.Step(decide.Shut{Service: s.No, Epoch: e, Err: errors.Join(s.unended, s.ajar)})
	if s.unended == nil && s.ajar != nil && s.waitUntil(ctx, s.passes) {
		s.w.Step(decide.Shut{Service: s.No, Epoch: e})
	}
}

// MadeAnew is the event that the service has ended here to be made anew; false: it has not ended yet.
func (s *Runner) MadeAnew() (decide.MadeAnew, bool) {
	select {
	case <-s.ended:
	default:
		return decide.MadeAnew{}, false
	}
	since := cluster.Instant(s.rested.Load())
	if since == 0 {
		since = s.w.Now() // it had not begun to serve
	}
	return decide.MadeAnew{Service: s.No, Since: since, Flushed: s.flushed, Err: errors.Join(s.unended, s.ajar)}, true
}

// OrderRest has everything of an active service stop in good order, under its lease, which is renewed meanwhile. The channel is closed when it has; nil: nobody takes the order.
func (s *Runner) OrderRest() <-chan struct{} {
	o := orderRest{make(chan struct{})}
	if !s.takeOrder(o) {
		return nil
	}
	return o.done
}

// IsActive says whether this node holds the service.
func (s *Runner) IsActive() bool { return s.active.Load() }

// Epoch is that of the present tenure here; 0: none.
func (s *Runner) Epoch() cluster.Epoch { return cluster.Epoch(s.epoch.Load()) }
