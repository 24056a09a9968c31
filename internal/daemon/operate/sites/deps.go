package sites

import (
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/replication/loss"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self     string // the name of this node
	StateDir string
	Cluster  snapshot.Source
	News     snapshot.News
	Local    local.Services
	Mover    *moves.Mover

	Commits  committer
	Peers    peerDirectory
	Replicas replicaSurveyor
	Points   pointCatalog
	Reporter reporter
	Verifier moveVerifier
	Services serviceHandlers
	Member   localMember
	Sites    otherSites
	Tickets  ticketHolder
}

type committer interface {
	AwaitParted(ctx context.Context, some func(snapshot.Shared) bool)
	Based(p *api.Plan) *api.Plan
	CheckBase(ctx context.Context, o api.Order) error
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	NoQuorum() error
}

type peerDirectory interface {
	OtherNames() (out []string)
	Peer(name string) (*api.Client, error)
}

type replicaSurveyor interface {
	Inventories(ctx context.Context, services []string) []loss.Inventory
	ReplicaView(ctx context.Context, service string) (*api.SiteStatus, error)
}

type pointCatalog interface {
	Archives(ctx context.Context, service string) (*api.Archives, error)
}

type reporter interface {
	LastSiteMove(service string) string
	ServingHere() map[string]*api.Serving
	SurveySitesWith(survey func(context.Context) *api.SiteStatus)
}

type moveVerifier interface {
	BlockingFailures() []api.VerifyFinding
	VerifyMoves(ctx context.Context, o api.Order, what string, p api.Progress, moves ...inventory.Move) ([]string, error)
}

type serviceHandlers interface {
	History() *forecast.History
}

type localMember interface {
	MakeToken(ctx context.Context, i membership.Invitation) (pki.Token, uint64, error)
	Step(ev decide.Event)
}

type otherSites interface {
	AwaitLinked(ctx context.Context, site string) (missing []string)
	Call(ctx context.Context, site, node, kind string, request, reply any) error
	GuestsFrom(site string) []state.Guest
	Heard(id cluster.NodeID) time.Time
	Join(ctx context.Context, token string) (site string, err error)
	Own() string
	Remove(ctx context.Context, site, node, who, reason string) error
	Visit(site string) site.Visit
	Visits() []site.Visit
}

type ticketHolder interface {
	moves.Tickets
	ClaimAll(ctx context.Context, parts []tickets.Part) (uint64, error)
	Retire(ctx context.Context, o tickets.Order) error
	Standing(service string) tickets.Standing
}
