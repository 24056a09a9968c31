package server

import (
	"context"
	"sync"
)

// drains lets an undrain request end all earlier drains, including one whose goroutine has not run yet.
// Otherwise that drain could take effect after the move was aborted, and would block the service.
type drains struct {
	running sync.Mutex // one at a time
	pending sync.WaitGroup

	// Only the control loop uses these.
	ctx    context.Context
	cancel context.CancelFunc
}

func (h *host) drain(m message) {
	d := &h.drains
	if d.cancel == nil {
		d.ctx, d.cancel = context.WithCancel(h.ctx)
	}
	ctx := d.ctx
	d.pending.Add(1)
	h.async(m, func(context.Context) (message, error) {
		defer d.pending.Done()
		d.running.Lock()
		defer d.running.Unlock()
		return message{}, h.eng.Drain(ctx)
	})
}

func (h *host) undrain() {
	d := &h.drains
	if d.cancel != nil {
		d.cancel()
		d.cancel = nil
	}
	d.pending.Wait()
	h.eng.Undrain()
}
