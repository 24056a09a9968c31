package operate

import (
	"context"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
)

// moveEnv is the moves.Env of a daemon.
type moveEnv struct {
	*status.Reporter
	*commit.Committer
	*inventory.Surveyor
	cfg *Config
}

func (e moveEnv) Snapshot() *snapshot.Snapshot { return e.cfg.Member.Snapshot() }

func (e moveEnv) Await(ctx context.Context, done func() bool) bool { return e.cfg.News.Wait(ctx, done) }

func (e moveEnv) Move(ctx context.Context, o *decide.Order) (decide.OrderDone, error) {
	return e.cfg.Move(ctx, o)
}

func (e moveEnv) Record(ctx context.Context, who string, event *state.Event) error {
	_, err := e.cfg.Member.Commit(ctx, &state.Command{Who: who, Event: event})
	return err
}
