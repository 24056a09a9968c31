package preflight

import (
	"context"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self      string // the name of this node
	StateDir  string
	NoCgroups string // why the daemon cannot use cgroups; "" if it can
	Cluster   snapshot.Source
	Local     local.Services

	Peers peerDirectory

	DataID     func(backing string) (string, error)          // the cluster ID that a replica carries
	LocalSpec  func(cluster.ServiceSpec) cluster.ServiceSpec // redirects directories in simulated time; may be nil
	ProbeFence func(ctx context.Context, d *cluster.FenceDeviceSpec, target string) error
	AgentGroup func() *cgroup.Group // for OCF actions that belong to no service; may be nil
	Untracked  func() error         // why escaped processes cannot be followed; may be nil
}

type peerDirectory interface {
	Peer(name string) (*api.Client, error)
}
