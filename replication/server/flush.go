package server

import "context"

// OrderSync makes all operations durable on the active node and on the replicas in sync, whatever the mode. It follows a Drain.
const OrderSync = "sync"

// flushMappings writes back the shared mappings of processes that are still running.
func (w *works) flushMappings(ctx context.Context) error {
	if w.stream.Drained() { // the writes would block
		return nil
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i, m := range w.mounts {
			if w.images[i] == nil {
				m.FlushMappings()
			}
		}
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
