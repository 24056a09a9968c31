package inventory

import (
	"context"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self    string // the name of this node
	Cluster snapshot.Source
	Local   local.Services

	Peers peerDirectory
	Sites otherSites
}

type peerDirectory interface {
	IsHeard(name string) bool
	Peer(name string) (*api.Client, error)
}

type otherSites interface {
	Call(ctx context.Context, site, node, kind string, request, reply any) error
	Own() string
	Visit(site string) site.Visit
}
