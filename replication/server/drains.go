package server

import (
	"context"
	"errors"
	"sync"
)

// drains lets Undrain end the drains that are still running. Otherwise a slow flush of an image could finish
// after the move was aborted, and its drain would block the service.
type drains struct {
	running sync.Mutex
	mu      sync.Mutex
	aborted context.Context
	abort   context.CancelFunc
}

var errUndrained = errors.New("the move was aborted")

// begin waits for the previous drain. The context ends with the next cancel.
func (d *drains) begin(ctx context.Context) (_ context.Context, end func()) {
	d.mu.Lock()
	if d.aborted == nil {
		d.aborted, d.abort = context.WithCancel(context.Background())
	}
	aborted := d.aborted
	d.mu.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(aborted, func() { cancel(errUndrained) })
	d.running.Lock()
	return ctx, func() { stop(); cancel(nil); d.running.Unlock() }
}

// cancel ends the running drain, and then calls undo.
func (d *drains) cancel(undo func()) {
	d.mu.Lock()
	if d.aborted != nil {
		d.abort()
		d.aborted = nil
	}
	d.mu.Unlock()
	d.running.Lock()
	defer d.running.Unlock()
	undo()
}
