package service

import (
	"context"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// observedContext calls released when a context that was derived from it is canceled. See context.AfterFunc.
type observedContext struct {
	context.Context
	released func()
}

func (observedContext) Value(any) any { return nil } // hides the embedded context from package context

func (c observedContext) AfterFunc(func()) func() bool {
	return func() bool { c.released(); return true }
}

// The loop can open the next tenure at any moment, including just after the mount was skipped.
func TestASkippedMountDoesNotCountForTheNextTenure(t *testing.T) {
	s := &Runner{w: World{Residue: rigHost{}}}
	s.terms.Store(&cluster.ServiceSpec{Fence: cluster.FenceRequired})
	acquired := s.acquireShared(observedContext{t.Context(), func() { s.active.Store(true) }})
	if acquired || !s.active.Load() {
		t.Errorf("may start without its disks: %v; the next tenure has begun: %v", acquired, s.active.Load())
	}
}
