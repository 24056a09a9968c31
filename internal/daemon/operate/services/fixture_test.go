package services

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/moves"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func handlers(e *Env) *Handlers {
	b := &Handlers{Deps{Self: "a", Log: e.Log(), Cluster: e, News: e, Local: e.Local, Mover: e.Mover(), Commits: e.Commits,
		Peers: e.Peers, Replicas: e.Replicas, Points: e.Points, Reporter: e.Reporter, Verifier: e.Verifier}}
	b.Mover.Ops = moves.Operations{NoQuorum: e.Commits.NoQuorum, Desire: b.Desire, Switchover: b.Switchover}
	return b
}

var paris = daemontest.Config{Guests: "x"}

func suite[R any](t *testing.T, op func(*Handlers, context.Context, R, api.Progress) (*api.Outcome, error), common ...Step) Case[R] {
	return Suite(t, paris, func(e *Env, r R) (*api.Outcome, error) { return op(handlers(e), e.Ctx, r, e.Progress) }, common...)
}

func db(lines ...string) Step { return Spec(Block("db", "a b", lines...)) }

var (
	onA, onB = Grant("db", "a"), Grant("db", "b")
	atLyon   = All(db(Remote), Away("db"))
	fenced   = Spec(FenceDevice, Block("db", "a b", SharedDisk))
	measured = All(db(Process, Check), Sleep(time.Second), Moved("db", "a"))
	noQuorum = Down("b", "w")
	restarts = On("commit", func(e *Env) { e.Local.Runner.Restarts.Add(1) })
)
