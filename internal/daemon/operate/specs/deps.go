package specs

import (
	"context"
	"log/slog"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/loss"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self    string // the name of this node
	Log     *slog.Logger
	Cluster snapshot.Source
	News    snapshot.News
	Moves   *status.Moves

	Commits   committer
	Peers     peerDirectory
	Replicas  replicaSurveyor
	Points    pointCatalog
	Reporter  reporter
	Preflight machineChecker
	Verifier  moveVerifier
	Services  serviceHandlers
	Volumes   volumeHandlers
	Member    localMember
	Mesh      mesh
	Sites     otherSites

	CanTakeOver func(ctx context.Context, service string) bool // from the other site, if that were lost now
}

type committer interface {
	AwaitParted(ctx context.Context, some func(snapshot.Shared) bool)
	Based(p *api.Plan) *api.Plan
	NoQuorum() error
	CheckBase(ctx context.Context, o api.Order) error
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	HeldHere(order, service string) error
}

type peerDirectory interface {
	IsHeard(name string) bool
	Peer(name string) (*api.Client, error)
}

type replicaSurveyor interface {
	Inventories(ctx context.Context, services []string) []loss.Inventory
}

type pointCatalog interface {
	Archives(ctx context.Context, service string) (*api.Archives, error)
}

type reporter interface {
	Status(ctx context.Context, q api.StatusQuery) (*api.Status, error)
}

type machineChecker interface {
	ProbeOn(ctx context.Context, node string, r api.FenceProbeRequest, limit time.Duration) (string, error)
	RunFenceChecks(ctx context.Context, checks []preflight.FenceCheck)
	TooManyForOlder(next *cluster.Spec) []spec.Problem
	Validate(ctx context.Context, r api.ValidateRequest) (*api.Validation, error)
}

type moveVerifier interface {
	BlockingFailures() []api.VerifyFinding
}

type serviceHandlers interface {
	AddRestarts(p *api.Plan, now, next *cluster.Spec)
	Begin(ctx context.Context, o api.Order, c moves.Change) *moves.Change
	Desire(ctx context.Context, o api.Order, service, want string, until int64) (*api.Outcome, error)
	History() *forecast.History
	Service(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error)
}

type volumeHandlers interface {
	Volume(ctx context.Context, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error)
}

type localMember interface {
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	Fitness() []membership.Fitness
	Summarize() (s *snapshot.Snapshot, summary decide.Summary, err error)
}

type mesh interface {
	Links() []link.LinkState
}

type otherSites interface {
	Call(ctx context.Context, site, node, kind string, request, reply any) error
	Changed() <-chan struct{}
	Fresh(ctx context.Context, site string) (*site.Told, error)
	GuestsFrom(site string) []state.Guest
	Visit(site string) site.Visit
	Visits() []site.Visit
}
