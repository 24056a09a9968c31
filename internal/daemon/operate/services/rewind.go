package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/replication/loss"
)

// RewindTo plans a rewind, commits the request, and follows it to its end. The rewind does not depend on this call once the log has the request.
func (b *Handlers) RewindTo(ctx context.Context, r api.RewindToRequest, p api.Progress) (*api.Outcome, error) {
	began := time.Now()
	switch {
	case strings.TrimSpace(r.When) == "":
		return nil, api.Errorf(api.CodeUsage, "no restore point was given; see hanode rewind list %s", r.Service)
	case r.Local && (!r.Plan || r.Via == ""):
		return nil, api.Errorf(api.CodeUsage, "the field local is only for requests between nodes; use the field node to choose an archive")
	}
	if err := cmp.Or(b.Commits.CheckBase(ctx, r.Order), b.Commits.NoQuorum()); err != nil {
		return nil, err
	}
	s := b.rewindable(r.Service)
	if s.refusal != nil {
		return nil, s.refusal
	}
	plan, err := b.planRewind(ctx, r, &s)
	if err != nil {
		return nil, err
	}
	if r.Plan {
		return &api.Outcome{Service: r.Service, Plan: b.Commits.Based(plan)}, nil
	}
	if err := b.requestRewind(ctx, &r, &s, plan.Rewind); err != nil {
		return nil, err
	}
	commit.TellStep(p, "rewinding %s to %s on %s", r.Service, pointText(&plan.Rewind.Point), plan.Rewind.Point.Node)
	result, err := b.rewindResult(ctx, r.Service, plan.Rewind.Number)
	if err != nil {
		return nil, err
	}
	out, err := b.afterRewind(ctx, r.Service, plan.Rewind, &result, p)
	if err == nil {
		out.From, out.TookMs = s.Name(), api.Ms(time.Since(began))
	}
	return out, err
}

func (b *Handlers) requestRewind(ctx context.Context, r *api.RewindToRequest, s *rewindable, plan *api.RewindPlan) error {
	var node cluster.MemberNo // the log refuses 0
	if m := b.Cluster.Snapshot().State().MemberByName(plan.Point.Node); m != nil {
		node = m.No
	}
	to := plan.Point.Position
	_, err := b.Commits.Commit(ctx, commit.Signed(r.Order, &state.Command{Rewind: &state.Rewind{Service: r.Service, Request: &state.RewindRequest{
		Number: plan.Number, Epoch: s.epoch, Node: node, Point: pointText(&plan.Point),
		ToEpoch: cluster.Epoch(to.Epoch), ToGen: cluster.Generation(to.Generation), ToSeq: to.Sequence}}}))
	return err
}

// rewindResult waits for the result of a rewind, and returns an error unless the service was rewound.
func (b *Handlers) rewindResult(ctx context.Context, service string, number uint64) (cluster.RewindResult, error) {
	var now state.RewindRecord
	ended := b.News.Wait(ctx, func() bool {
		s := b.Cluster.Snapshot().State().ServiceByName(service)
		if s != nil && s.Rewind != nil {
			now = *s.Rewind
		}
		return s == nil || now.Request.Number > number || now.Request.Number == number && !now.Running()
	})
	explain := "hanode explain " + service
	switch res := now.Result; {
	case !ended:
		return res, &api.Error{Code: api.CodeTimeout, What: "the rewind of " + service + " has not finished yet", Do: "it continues in the background; follow it with hanode events"}
	case now.Request.Number != number || now.Running():
		return res, &api.Error{Code: api.CodeFailed, What: "the result of the rewind of " + service + " is unknown", Why: "the service was deleted or rewound again", Do: "hanode events"}
	case res.Outcome == cluster.Rewound:
		return res, nil
	case res.Outcome == cluster.NotRewound:
		return res, &api.Error{Code: api.CodeFailed, What: service + " was not rewound, and its data is unchanged", Why: res.Why, Do: "check hanode status, then run the command again"}
	case res.Outcome == cluster.RewindFailed:
		return res, &api.Error{Code: api.CodeFailed, What: service + " is down because its rewind cannot be completed", Why: res.Why,
			Do: "fix the cause, and hanode will finish the rewind; see " + explain}
	default:
		return res, &api.Error{Code: api.CodeFailed, What: "the result of the rewind of " + service + " is unknown", Why: "the service failed over to the other site",
			Do: "run " + explain + " at that site"}
	}
}

// afterRewind waits until the service runs or is stopped again, and until the replicas have the rewind.
func (b *Handlers) afterRewind(ctx context.Context, service string, plan *api.RewindPlan, result *cluster.RewindResult, p api.Progress) (*api.Outcome, error) {
	done := fmt.Sprintf("%s was rewound to %s", service, pointText(&plan.Point))
	out := &api.Outcome{Service: service, OutageMs: api.NotKnown, ReadyMs: api.NotKnown,
		Rewound: &api.Rewound{Point: plan.Point, Undo: plan.Undo, Files: result.Files, Bytes: result.Bytes}}
	var err error
	if b.Cluster.Snapshot().Tenant(service).Stopped {
		err = b.Reporter.UntilService(ctx, service, nil, func(s *api.Service) bool {
			return s.State == api.StateStopped || !b.Cluster.Snapshot().Tenant(service).Stopped
		})
		out.Text, out.Next = done+" and is still stopped", []string{"hanode service start " + service}
	} else if moved, e := b.moved(ctx, service, "", result.Grant-1, decide.OrderDone{Epoch: result.Grant}, time.Now(), 0, p); e != nil {
		err = e
	} else {
		moved.Rewound, out = out.Rewound, moved
		out.Text, out.Next = done+" and is active on "+out.To, []string{"hanode explain " + service}
	}
	if err != nil {
		return nil, downAfterRewind(service, done, plan.Undo, err)
	}
	if out.Rewound.Missing = b.awaitRewindOnReplicas(ctx, service, result, p); len(out.Rewound.Missing) > 0 {
		out.Text += ". The rewind has not reached " + strings.Join(out.Rewound.Missing, ", ") + " yet, so a failover there could bring back the previous state"
	}
	return out, nil
}

// downAfterRewind reports a service that was rewound but has not started. It keeps the remedy of the cause.
func downAfterRewind(service, done, undo string, cause error) *api.Error {
	out := &api.Error{Code: api.CodeFailed, What: done + ", but it is not running", Why: cause.Error(), Do: "hanode explain " + service}
	if e := (*api.Error)(nil); errors.As(cause, &e) {
		out.Why, out.Do = strings.TrimSuffix(e.What+": "+e.Why, ": "), cmp.Or(e.Do, out.Do)
	}
	out.Do += ". The previous state has the bookmark " + undo
	return out
}

// replicaStall is how long the command waits for replicas that do not advance. They have to reconnect after the promotion.
const replicaStall = 10 * time.Second

// awaitRewindOnReplicas waits while reachable replicas catch up, and returns those that are not known to have the rewind.
func (b *Handlers) awaitRewindOnReplicas(ctx context.Context, service string, result *cluster.RewindResult, p api.Progress) (missing []string) {
	var furthest uint64
	for since, told := time.Now(), false; ; told = true {
		var waiting []string
		var progress uint64
		missing = nil
		for _, r := range b.Replicas.Inventory(ctx, service).Replicas {
			if hasRewind(&r, result) {
				continue
			}
			if missing = append(missing, r.Node); r.Reachable {
				waiting, progress = append(waiting, r.Node), progress+r.Position.Seq
			}
		}
		if progress != furthest {
			furthest, since = progress, time.Now()
		}
		if len(waiting) == 0 || time.Since(since) > replicaStall {
			return missing
		}
		if !told {
			commit.TellStep(p, "waiting until the rewind has reached %s", strings.Join(waiting, ", "))
		}
		select {
		case <-ctx.Done():
			return missing
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func hasRewind(r *loss.Replica, result *cluster.RewindResult) bool {
	return r.Reachable && r.Consistent && r.Position.Epoch >= result.Grant && r.Position.Seq >= result.Seq
}
