package upkeep

import (
	"context"
	"log/slog"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self      string // the name of this node
	Release   string // the version of this program
	Log       *slog.Logger
	Authority *pki.Authority // nil on a member that cannot sign
	Cluster   snapshot.Source
	Local     local.Services

	Commits  committer
	Peers    peerDirectory
	Replicas replicaSurveyor
	Reporter reporter
	Member   localMember
	Mesh     mesh
	Raft     raftGroup
	Sites    otherSites
	Alerts   notifier

	ActiveAlarms    func() []notify.Standing
	End             func(restart bool) // stops the daemon gracefully
	RequestRecovery func(off []string, who, reason string) (clusterID string, _ error)
}

type committer interface {
	Based(p *api.Plan) *api.Plan
	CheckBase(ctx context.Context, o api.Order) error
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	CommitOne(ctx context.Context, o api.Order, kind, step, sentence, text string, cmd *state.Command) (*api.Outcome, error)
}

type peerDirectory interface {
	Forward(m *state.Member) *api.Client
	OtherNames() (out []string)
	Peer(name string) (*api.Client, error)
	WarmPeer(name string) (c *api.Client, done func(answered bool), err error)
}

type replicaSurveyor interface {
	Inventories(ctx context.Context, services []string) []loss.Inventory
}

type reporter interface {
	Alarms(ctx context.Context) ([]api.Alarm, error)
	Incident(ctx context.Context, id string) (*api.Incident, error)
	Newest(n int) []*api.Decision
	Status(ctx context.Context, q api.StatusQuery) (*api.Status, error)
}

type localMember interface {
	Health() []membership.Health
	Now() cluster.Instant
	StoredState() (*state.State, error)
}

type mesh interface {
	Links() []link.LinkState
}

type raftGroup interface {
	Stats() raft.Stats
}

type otherSites interface {
	Own() string
}

type notifier interface {
	Test(ctx context.Context, name string, a notify.Alarm) []notify.Trial
}
