package member

import (
	"context"
	"time"

	"github.com/hanode/hanode/failover/decide"
)

// Shutdown stops the services that are still active here, and returns when no node needs this member's vote or replicas
// in order to stop its own. The member must keep running meanwhile.
func (m *Member) Shutdown(ctx context.Context) {
	m.Step(decide.ShuttingDown{HandedOver: true})
	limit := Ask(m, (*decide.Core).ExitWithin)
	Stopping(limit + time.Minute)
	late := time.After(limit)
	for Ask(m, func(c *decide.Core) bool { return !c.MayExit() }) {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-late:
			m.log.Warn("exiting although an active node has not finished stopping its services; it may lose writes that were not fsynced", "waited", limit)
			return
		case <-ctx.Done():
			return
		}
	}
}

// RunUntilShutdown is Run for a witness. When terminate ends, it calls Shutdown and returns. When ctx ends, it returns at once.
func (m *Member) RunUntilShutdown(ctx, terminate context.Context) error {
	ctx, exit := context.WithCancel(ctx)
	defer exit()
	defer context.AfterFunc(terminate, func() {
		m.Shutdown(ctx)
		exit()
	})()
	return m.Run(ctx)
}
