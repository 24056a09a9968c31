package status

import (
	"context"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/replication/loss"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self        string // the name of this node
	ClusterName string
	Release     string // the version of this program
	Cluster     snapshot.Source
	News        snapshot.News
	Local       local.Services
	Moves       *Moves
	IncidentLog *Incidents // nil: none are recorded

	Peers    peerDirectory
	Replicas replicaSurveyor
	Points   pointCatalog
	Verifier moveVerifier
	Member   localMember
	Mesh     mesh
	Raft     raftGroup
	Sites    otherSites
	Tickets  ticketHolder

	ActiveAlarms func() []notify.Standing
}

type peerDirectory interface {
	OtherNames() (out []string)
	Peer(name string) (*api.Client, error)
	WarmPeer(name string) (c *api.Client, done func(answered bool), err error)
}

type replicaSurveyor interface {
	LocalInventory(ctx context.Context, service string) loss.Inventory
}

type pointCatalog interface {
	ArchiveSummary(service string) api.Archive
}

type moveVerifier interface {
	BlockingFailures() []api.VerifyFinding
}

type localMember interface {
	Health() []membership.Health
	Unreachable() []string
}

type mesh interface {
	Links() []link.LinkState
}

type raftGroup interface {
	Leader() (serverID string, mine bool, term uint64)
}

type otherSites interface {
	Visit(site string) site.Visit
}

type ticketHolder interface {
	Standing(service string) tickets.Standing
}
