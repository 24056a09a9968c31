package services

import (
	"context"
	"log/slog"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/recorder"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self    string // the name of this node
	Log     *slog.Logger
	Cluster snapshot.Source
	News    snapshot.News
	Local   local.Services
	Moves   *status.Moves
	Mover   *moves.Mover

	Commits  committer
	Peers    peerDirectory
	Replicas replicaSurveyor
	Points   pointCatalog
	Reporter reporter
	Verifier moveVerifier

	Admission api.Admission
}

type committer interface {
	Based(p *api.Plan) *api.Plan
	CheckBase(ctx context.Context, o api.Order) error
	CheckBaseOf(ctx context.Context, o api.Order, service string) error
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	CommitOne(ctx context.Context, o api.Order, kind, step, sentence, text string, cmd *state.Command) (*api.Outcome, error)
	HeldHere(order, service string) error
	NoQuorum() error
}

type peerDirectory interface {
	Forward(m *state.Member) *api.Client
	IsHeard(name string) bool
	OtherNodes() []state.Member
	Peer(name string) (*api.Client, error)
}

type replicaSurveyor interface {
	Inventory(ctx context.Context, service string) loss.Inventory
	WhyUnfit(ctx context.Context, service, node string) string
	MoveRisk(ctx context.Context, moves ...inventory.Move) api.Risk
	StopWarnings(ctx context.Context, services ...string) (warnings []string)
}

type pointCatalog interface {
	Archives(ctx context.Context, service string) (*api.Archives, error)
	PointOf(f delta.Found) api.RestorePoint
	Recorder(service string) recorder.Client
	ResolvePoint(ctx context.Context, q api.PointQuery) (delta.Found, error)
}

type reporter interface {
	Patience(service string) time.Duration
	Status(ctx context.Context, q api.StatusQuery) (*api.Status, error)
	Until(ctx context.Context, within time.Duration, p api.Progress, look func(*api.Status) (bool, string)) error
	UntilService(ctx context.Context, name string, p api.Progress, done func(*api.Service) bool) error
}

type moveVerifier interface {
	VerifyMoves(ctx context.Context, o api.Order, what string, p api.Progress, moves ...inventory.Move) ([]string, error)
}
