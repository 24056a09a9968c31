package services

import (
	"context"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

// awaitRelease waits until no node may use the shared resources of a stopped service, because an operator will then consider its disks free.
func (b *Handlers) awaitRelease(ctx context.Context, service string, p api.Progress) error {
	node := "its last active node"
	var limit time.Duration
	released := func() bool {
		c := b.Cluster.Snapshot()
		s, spec := c.State().ServiceByName(service), c.State().Compiled().Service(service)
		if s == nil || spec == nil || !s.Stopped || s.Lock.Unclean.Node == 0 {
			return c.Err() == nil
		}
		limit = spec.CleanupTime()
		node = c.State().MemberName(s.Lock.Unclean.Node)
		return false
	}
	if released() {
		return nil
	}
	commit.TellStep(p, "waiting until %s has released the shared resources of %s", node, service)
	wait, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if b.News.Wait(wait, released) {
		return nil
	}
	return &api.Error{Code: api.CodeFailed, What: service + " is stopped, but " + node + " may still use its shared resources", Why: node + " has not reported that it has released them",
		Do: "do not mount or check the disks elsewhere yet; see hanode alarm list and hanode fence status"}
}
