package verification

import (
	"context"
	"log/slog"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self      string // the name of this node
	StateDir  string
	Group     string // of the operators
	NoCgroups string // why the daemon cannot use cgroups; "" if it can
	Log       *slog.Logger
	Cluster   snapshot.Source
	Local     local.Services
	API       api.Backend // this daemon

	Peers    peerDirectory
	Reporter reporter
	Member   localMember
	Sites    otherSites

	AgentGroup func() *cgroup.Group // for OCF probes
}

type peerDirectory interface {
	IsHeard(name string) bool
	OtherNames() (out []string)
	Peer(name string) (*api.Client, error)
	WarmPeer(name string) (c *api.Client, done func(answered bool), err error)
}

type reporter interface {
	Decisions(ctx context.Context, n int) ([]api.Decision, error)
	Status(ctx context.Context, q api.StatusQuery) (*api.Status, error)
	Surveyed(service string) api.SiteService
}

type localMember interface {
	Health() []membership.Health
}

type otherSites interface {
	Call(ctx context.Context, site, node, kind string, request, reply any) error
	Visit(site string) site.Visit
}
