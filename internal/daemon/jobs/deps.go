package jobs

import (
	"context"
	"log/slog"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self     string // the name of this node
	StateDir string
	Log      *slog.Logger
	Cluster  snapshot.Source
	News     snapshot.News
	API      api.Backend // this daemon

	Commits committer
	Peers   peerDirectory
	Points  pointCatalog
	Member  localMember
	Local   local.Services

	Obstacle func(ctx context.Context, service string) string // why the service would not start on this standby, or ""
}

type committer interface {
	Based(p *api.Plan) *api.Plan
	CheckBase(ctx context.Context, o api.Order) error
	Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error)
}

type peerDirectory interface {
	OtherNames() (out []string)
	Peer(name string) (*api.Client, error)
}

type pointCatalog interface {
	Recorder(service string) recorder.Client
	ResolvePoint(ctx context.Context, q api.PointQuery) (delta.Found, error)
}

type localMember interface {
	WaitJoined(ctx context.Context) error
}
