package volumes

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

// cachedReplica reports an outdated status until it is refreshed.
type cachedReplica struct {
	local.Copies
	cached, current server.Status
}

func (c *cachedReplica) Refresh(context.Context)                        { c.cached = c.current }
func (c *cachedReplica) Status() (server.Status, time.Duration, string) { return c.cached, 0, "" }

type singleReplica struct{ otherSites }

func (singleReplica) RolledBack(string) string { return "" }
func (singleReplica) Inventory(_ context.Context, service string) loss.Inventory {
	return loss.Inventory{Service: service, Replicas: []loss.Replica{{Node: "b", Reachable: true}}}
}

func TestARebuildUsesTheCurrentStatusOfTheReplica(t *testing.T) {
	b := &Handlers{Deps{Self: "b", StateDir: t.TempDir(), Cluster: daemontest.New(t, daemontest.Config{Spec: daemontest.DB}),
		Replicas: singleReplica{}, Sites: singleReplica{}}}
	const diverged = "it has writes of its own"
	for cached, current := range map[string]string{"": diverged, diverged: ""} {
		c := new(cachedReplica)
		c.cached.Own.Why, c.current.Own.Why = cached, current
		if got := b.examine(t.Context(), &api.VolumeRequest{Service: "db"}, c).whyHeld; got != current {
			t.Errorf("the replica refuses to follow because %q, want %q", got, current)
		}
	}
}
