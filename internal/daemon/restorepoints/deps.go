package restorepoints

import (
	"context"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/recorder"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self    string // the name of this node
	Cluster snapshot.Source

	Peers     peerDirectory
	Sites     otherSites
	Recorders recorders

	RecorderOf func(service string) recorder.Client
}

type peerDirectory interface {
	Peer(name string) (*api.Client, error)
}

type otherSites interface {
	Call(ctx context.Context, site, node, kind string, request, reply any) error
}

type recorders interface {
	Status(service string) (recorder.Status, error)
}
