package services

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

// With fence = "required", a planned move can power off the node that carries it out.

// recordRequest adds an event for a planned move, so that a later fence has a visible cause. The move does not depend on it.
func (b *Handlers) recordRequest(ctx context.Context, m moving, kind string, r api.MoveRequest) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	text := fmt.Sprintf("%s requested a %s of %s from %s to %s", r.Who, kind, r.Service, m.Holder.Name, m.to.Name)
	if _, err := b.Member.Commit(ctx, &state.Command{Who: r.Who, Event: &state.Event{Kind: "move-requested", Object: r.Service, Severity: "info", Text: text}}); err != nil {
		b.Log.Debug("cannot record the request of a move", "service", r.Service, "err", err)
	}
}

// passOnToFenceable is passOn, but follows the move in the log if the active node is powered off before it has replied.
func (b *Handlers) passOnToFenceable(ctx context.Context, m moving, kind string, r api.MoveRequest, began time.Time, p api.Progress) (*api.Outcome, error) {
	from := m.Holder
	var fenceTime time.Duration
	offAt := func() int64 {
		c := b.Cluster.Snapshot()
		fenceTime = c.State().Compiled().FenceTime(from.Name)
		return c.State().Member(from.No).Fencing.OffAt
	}
	before := offAt()
	limit := fenceTime + time.Minute // for the lease to expire, and for the agent's result to be committed
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	off := make(chan bool, 1)
	go func() {
		off <- b.News.Wait(call, func() bool { return offAt() > before })
		cancel() // a machine without power does not close its connections
	}()
	out, err := b.passOn(call, from, kind, r, p)
	if err == nil || ctx.Err() != nil || call.Err() == nil && api.AsError(err).Code != api.CodeUnreachable {
		return out, err
	}
	defer time.AfterFunc(limit, cancel).Stop()
	if !<-off {
		return nil, err
	}
	commit.TellStep(p, "%s was powered off, because it had not released the shared resources of %s", from.Name, r.Service)
	return b.moved(ctx, r.Service, r.To, m.epoch, decide.OrderDone{}, began, startsWhile, p)
}
