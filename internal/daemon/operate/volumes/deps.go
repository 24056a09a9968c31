package volumes

import (
	"context"
	"log/slog"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/recorder"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self     string // the name of this node
	StateDir string
	Log      *slog.Logger
	Cluster  snapshot.Source
	Local    local.Services

	Commits  committer
	Peers    peerDirectory
	Replicas replicaSurveyor
	Points   pointCatalog
	Sites    otherSites

	Admission api.Admission

	DataID func(backing string) (string, error) // the cluster ID that a replica carries

	LocalSpec func(cluster.ServiceSpec) cluster.ServiceSpec // redirects directories in simulated time; may be nil
}

type committer interface {
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	HeldHere(order, service string) error
}

type peerDirectory interface {
	Forward(m *state.Member) *api.Client
	Peer(name string) (*api.Client, error)
}

type replicaSurveyor interface {
	Inventory(ctx context.Context, service string) loss.Inventory
}

type pointCatalog interface {
	ArchiveSummary(service string) api.Archive
	ArchivedHere(ctx context.Context, service string) (*cluster.ServiceSpec, error)
	ArchivedService(service string) (*cluster.ServiceSpec, error)
	Archives(ctx context.Context, service string) (*api.Archives, error)
	OwnArchive(ctx context.Context, service string) api.Archive
	PointOf(f delta.Found) api.RestorePoint
	Recorder(service string) recorder.Client
	RecorderError(ctx context.Context, q api.PointQuery, err error) error
	ResolvePoint(ctx context.Context, q api.PointQuery) (delta.Found, error)
	SnapshotOf(m recorder.MountInfo) api.OpenSnapshot
}

type otherSites interface {
	AcceptRollback(service string) error
	Call(ctx context.Context, site, node, kind string, request, reply any) error
	RolledBack(service string) string
}
