package members

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self     string // the name of this node
	StateDir string
	RootCert *x509.Certificate
	Cluster  snapshot.Source
	News     snapshot.News

	Commits   committer
	Peers     peerDirectory
	Replicas  replicaSurveyor
	Points    pointCatalog
	Reporter  reporter
	Preflight machineChecker
	Verifier  moveVerifier
	Services  serviceHandlers
	Member    localMember
	Mesh      mesh
	Raft      raftGroup

	End func(restart bool) // stops the daemon gracefully
}

type committer interface {
	Based(p *api.Plan) *api.Plan
	CheckBase(ctx context.Context, o api.Order) error
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	CommitOne(ctx context.Context, o api.Order, kind, step, sentence, text string, cmd *state.Command) (*api.Outcome, error)
	KnownMember(name string) error
	NoQuorum() error
}

type peerDirectory interface {
	Forward(m *state.Member) *api.Client
}

type replicaSurveyor interface {
	Inventories(ctx context.Context, services []string) []loss.Inventory
	MoveRisk(ctx context.Context, moves ...inventory.Move) api.Risk
	ServicesWithReplica(match func(loss.Replica) bool) []string
	StopWarnings(ctx context.Context, services ...string) (warnings []string)
}

type pointCatalog interface {
	Archives(ctx context.Context, service string) (*api.Archives, error)
}

type reporter interface {
	Patience(service string) time.Duration
	Until(ctx context.Context, within time.Duration, p api.Progress, look func(*api.Status) (bool, string)) error
}

type machineChecker interface {
	RunFenceChecks(ctx context.Context, checks []preflight.FenceCheck)
}

type moveVerifier interface {
	VerifyMoves(ctx context.Context, o api.Order, what string, p api.Progress, moves ...inventory.Move) ([]string, error)
}

type serviceHandlers interface {
	Begin(ctx context.Context, o api.Order, c moves.Change) *moves.Change
	Desire(ctx context.Context, o api.Order, service, want string, until int64) (*api.Outcome, error)
	History() *forecast.History
}

type localMember interface {
	AgreedTime() (time.Time, bool)
	MakePass(ctx context.Context, name, role, who string) (*membership.Pass, error)
	MakeToken(ctx context.Context, i membership.Invitation) (pki.Token, uint64, error)
}

type mesh interface {
	Links() []link.LinkState
	Self() link.Peer
}

type raftGroup interface {
	Kick() error
	Leader() (serverID string, mine bool, term uint64)
	TransferTo(ctx context.Context, serverID string) error
}
