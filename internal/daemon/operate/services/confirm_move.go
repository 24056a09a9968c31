package services

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

// moveBackWithin is how long a rollback waits for the previous node to be in sync and ready.
const moveBackWithin = 30 * time.Second

// moveChange is the change that moves the selected services off the nodes that they had before.
func (b *Handlers) moveChange(what string, o api.Order, before *api.Status, selected func(*api.Service) bool) change {
	c := change{what: what, retry: "fix the cause on the target node, then run the command again"}
	for i := range before.Services {
		s := &before.Services[i]
		justReady := s.State == api.StateStarting && s.LastMove != nil && s.LastMove.ReadyMs > 0 // the log is ahead of the heartbeats
		if s.Active != "" && (s.State == api.StateActive || justReady) && selected(s) {
			c.services = append(c.services, s.Name)
		}
	}
	c.undo = func(ctx context.Context, service string) (string, error) {
		back := api.Order{Who: o.Who, Reason: "rollback of the " + what, SkipVerify: true}
		return b.moveBack(ctx, api.MoveRequest{Order: back, Service: service, To: before.Service(service).Active})
	}
	return c
}

// moveBack is an ordinary switchover, so it cannot lose data. An automatic failover may get there first.
func (b *Handlers) moveBack(ctx context.Context, r api.MoveRequest) (_ string, err error) {
	failed := b.Cluster.Snapshot().Tenant(r.Service)
	if b.policyStop(r.Service) != "" {
		if err := b.startElsewhere(ctx, r, failed.Name()); err != nil {
			return "", err
		}
	}
	for began := time.Now(); ; time.Sleep(5 * confirmEvery) {
		c := b.Cluster.Snapshot()
		switch t := c.Tenant(r.Service); {
		case t.Name() == r.To:
			return r.Service + " is back on " + r.To, nil
		case t.Holder != nil && t.Name() != failed.Name(): // a later move takes precedence
			return r.Service + " has moved to " + t.Name(), nil
		case err != nil && (time.Since(began) > moveBackWithin || c.Err() != nil || ctx.Err() != nil):
			return "", err
		}
		if _, err = b.move(ctx, "switchover", r, nil); err == nil {
			return r.Service + " is back on " + r.To, nil
		}
	}
}

// startElsewhere starts a service that on_failure has stopped, and briefly keeps it off the node where it failed.
func (b *Handlers) startElsewhere(ctx context.Context, r api.MoveRequest, failedOn string) error {
	if failedOn != r.To {
		avoid := &state.Avoid{Service: r.Service, Node: failedOn, Until: time.Now().Add(moveBackWithin).UnixMilli(), Who: r.Who}
		if _, err := b.Commits.Commit(ctx, commit.Signed(r.Order, &state.Command{Avoid: avoid})); err != nil {
			return err
		}
	}
	_, err := b.Desire(ctx, r.Order, r.Service, "run", 0)
	return err
}

// confirmed runs a switchover or a failback, and moves back the services that fail on their targets.
func (b *Handlers) confirmed(ctx context.Context, kind string, r api.MoveRequest, p api.Progress,
	run func() (*api.Outcome, error)) (*api.Outcome, error) {
	began, before := time.Now(), b.Baseline(ctx, r.Order)
	out, err := run()
	if len(before.Services) == 0 || err != nil && !r.All && api.AsError(err).Code == api.CodeRefused {
		return out, err
	}
	ctx = context.WithoutCancel(ctx)
	if err == nil {
		b.awaitEpoch(ctx, out)
	}
	c := b.moveChange(kind, r.Order, before, func(s *api.Service) bool {
		st := b.Cluster.Snapshot().State()
		if r.All {
			return slices.ContainsFunc(st.Decisions, func(d state.Decision) bool {
				return d.Service == s.Name && d.Kind == kind && d.OrderedBy == r.Who && uint64(d.EpochTo) > s.Epoch
			})
		}
		now := st.ServiceByName(s.Name)
		return s.Name == r.Service && now != nil && uint64(now.Lock.Epoch) > s.Epoch
	})
	if err != nil && len(c.services) > 0 && p != nil { // the client may time out before the final result
		cause := api.AsError(err)
		p(api.Step{Text: strings.TrimSuffix(cause.What+": "+cause.Why, ": "), State: "failed"})
	}
	if failure := b.confirm(ctx, c, p); failure != nil {
		return nil, failure
	}
	if err != nil || len(c.services) == 0 {
		return out, err
	}
	if t := b.Cluster.Snapshot().Tenant(out.Service); t.Heard && t.Name() != out.To {
		return nil, &api.Error{Code: api.CodeFailed, Decision: out.Decision, Do: "hanode explain " + out.Service,
			What: fmt.Sprintf("%s did not stay on %s and is now on %s", out.Service, out.To, t.Name())}
	}
	if r.All {
		return out, nil
	}
	return b.Mover.UntilReady(ctx, r.Order, began, nil, out) // it may have been starting when run returned
}

// awaitEpoch gives this node's log a moment to learn of a move that another node has run.
func (b *Handlers) awaitEpoch(ctx context.Context, out *api.Outcome) {
	ctx, cancel := context.WithTimeout(ctx, commit.PassesWithin)
	defer cancel()
	b.News.Wait(ctx, func() bool {
		s := b.Cluster.Snapshot().State().ServiceByName(out.Service)
		return s == nil || uint64(s.Lock.Epoch) >= out.Epoch
	})
}

// ConfirmDrain waits until the services that a node ran before serve clients again. If one fails, it calls undrain and
// moves that service back. The others stay where they are, because another move would interrupt them again.
func (b *Handlers) ConfirmDrain(ctx context.Context, r api.MemberRequest, before *api.Status, undrain func() error, p api.Progress) error {
	c := b.moveChange("drain of "+r.Name, r.Order, before, func(s *api.Service) bool { return s.Active == r.Name })
	c.retry += ". To drain " + r.Name + " regardless, add --allow-down"
	moveBack := c.undo
	c.undo = func(ctx context.Context, service string) (string, error) {
		if r.Name != b.Self && !b.Peers.IsHeard(r.Name) {
			return "", fmt.Errorf("%s is unreachable", r.Name)
		}
		if err := undrain(); err != nil {
			return "", err
		}
		_, err := moveBack(ctx, service)
		return r.Name + " is no longer drained", err
	}
	return b.confirm(ctx, c, p)
}
