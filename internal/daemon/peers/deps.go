package peers

import (
	"context"
	"net"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Cluster snapshot.Source

	Member localMember
}

type localMember interface {
	Dial(ctx context.Context, to cluster.NodeID, ch link.Channel) (net.Conn, error)
}
