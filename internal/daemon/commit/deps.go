package commit

import (
	"context"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Deps is what this package needs from the rest of the daemon.
type Deps struct {
	Self    string // the name of this node
	Cluster snapshot.Source
	News    snapshot.News

	Member localMember
}

type localMember interface {
	CommitSettled(ctx context.Context, cmd *state.Command) (state.Outcome, error)
	WaitJoined(ctx context.Context) error
}
