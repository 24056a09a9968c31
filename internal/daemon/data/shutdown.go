package data

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/replication/server"
)

// remoteAtShutdown is how long a shutdown waits for a remote replica that makes no progress. The writes are durable here by then.
const remoteAtShutdown = 3 * time.Second

// Sync makes the writes of a drained service durable on the replicas in sync, and sends them to the other site.
func (v *Copy) Sync(ctx context.Context) error {
	v.mu.Lock()
	srv := v.server
	v.mu.Unlock()
	switch {
	case len(v.Spec().Volumes) == 0:
		return nil
	case srv == nil:
		return errors.New("the volume server is not running")
	}
	return v.syncWith(ctx, srv)
}

func (v *Copy) syncWith(ctx context.Context, srv volumeServer) error {
	ctx, cancel := context.WithTimeout(ctx, service.DrainWait)
	defer cancel()
	if _, err := srv.Order(ctx, server.Order{What: server.OrderSync}); err != nil {
		return fmt.Errorf("cannot sync the volumes: %w", err)
	}
	v.awaitRemotes(ctx, srv, remoteAtShutdown, func(int64) bool { return true })
	return nil
}
