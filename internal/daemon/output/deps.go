package output

import (
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self    string // the name of this node
	Cluster snapshot.Source

	Peers peerDirectory
}

type peerDirectory interface {
	IsHeard(name string) bool
	WarmPeer(name string) (c *api.Client, done func(answered bool), err error)
}
