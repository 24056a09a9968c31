package availability

import (
	"log/slog"

	"github.com/hanode/hanode/failover/uptime"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self     string // the name of this node
	StateDir string
	Log      *slog.Logger
	Cluster  snapshot.Source

	Peers  peerDirectory
	Member localMember
}

type peerDirectory interface {
	OtherNames() (out []string)
	Peer(name string) (*api.Client, error)
}

type localMember interface {
	Observe(buffer []uptime.Sample) (samples []uptime.Sample, at int64, quorum bool, err error)
}
