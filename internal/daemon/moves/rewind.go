package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/replication/loss"
)

// replicaStall is how long a rewind waits for replicas that do not advance. They have to reconnect after the promotion.
const replicaStall = 10 * time.Second

// Rewind is a planned point-in-time recovery.
type Rewind struct {
	Order   api.Order
	Service string
	Epoch   cluster.Epoch // in which it was planned
	Plan    *api.RewindPlan
	NoUndo  bool
	Point   string // the restore point, for messages
}

// Rewind commits the request, and follows the rewind to its end. The rewind does not depend on this call once the log
// has the request.
func (m *Mover) Rewind(ctx context.Context, r Rewind, p api.Progress) (*api.Outcome, error) {
	if err := m.requestRewind(ctx, &r); err != nil {
		return nil, err
	}
	commit.TellStep(p, "rewinding %s to %s on %s", r.Service, r.Point, r.Plan.Point.Node)
	result, err := m.rewindResult(ctx, r.Service, r.Plan.Number)
	if err != nil {
		return nil, err
	}
	out, err := m.afterRewind(ctx, &r, result.Grant, p)
	if err != nil {
		return nil, err
	}
	missing := m.awaitRewindOnReplicas(ctx, r.Service, result, p)
	out.Rewound = &api.Rewound{Point: r.Plan.Point, Undo: r.Plan.Undo, Files: result.Files, Bytes: result.Bytes, Missing: missing}
	if len(missing) > 0 {
		out.Text += ". The rewind has not reached " + strings.Join(missing, ", ") +
			" yet, so a failover there could bring back the previous state"
	}
	return out, nil
}

func (m *Mover) requestRewind(ctx context.Context, r *Rewind) error {
	to := r.Plan.Point.Position
	request := &state.RewindRequest{Number: r.Plan.Number, Epoch: r.Epoch, Point: r.Point, NoUndo: r.NoUndo, InPlace: r.Plan.InPlace,
		ToEpoch: cluster.Epoch(to.Epoch), ToGen: cluster.Generation(to.Generation), ToSeq: to.Sequence}
	if node := m.env.Snapshot().State().MemberByName(r.Plan.Point.Node); node != nil { // otherwise the log refuses
		request.Node = node.No
	}
	_, err := m.env.Commit(ctx, &state.Command{Who: r.Order.Who, Reason: r.Order.Reason,
		Rewind: &state.Rewind{Service: r.Service, Request: request}})
	return err
}

// rewindResult waits for the result of a rewind, and returns an error unless the service was rewound.
func (m *Mover) rewindResult(ctx context.Context, service string, number uint64) (*cluster.RewindResult, error) {
	var now state.RewindRecord
	ended := m.env.Await(ctx, func() bool {
		snap := m.env.Snapshot()
		s := snap.State().ServiceByName(service)
		if s == nil {
			return snap.Err() == nil // a daemon that is exiting has no state
		}
		if s.Rewind != nil {
			now = *s.Rewind
		}
		return now.Request.Number > number || now.Request.Number == number && !now.Running()
	})
	failed := func(what, why, do string) error {
		return &api.Error{Code: api.CodeFailed, What: what, Why: why, Do: do}
	}
	explain, unknown := "hanode explain "+service, "the result of the rewind of "+service+" is unknown"
	switch res := &now.Result; {
	case !ended:
		return nil, &api.Error{Code: api.CodeTimeout, What: "the rewind of " + service + " has not finished yet",
			Do: "it continues in the background; follow it with hanode events"}
	case now.Request.Number != number || now.Running():
		return nil, failed(unknown, "the service was deleted or rewound again", "hanode events")
	case res.Outcome == cluster.Rewound:
		return res, nil
	case res.Outcome == cluster.NotRewound:
		return nil, failed(service+" was not rewound, and its data is unchanged", res.Why,
			"check hanode status, then run the command again")
	case res.Outcome == cluster.RewindFailed:
		return nil, failed(service+" is down because its rewind cannot be completed", res.Why,
			"fix the cause, and hanode will finish the rewind; see "+explain)
	}
	return nil, failed(unknown, "the service failed over to the other site", "run "+explain+" at that site")
}

// afterRewind waits until the service runs, or is stopped again.
func (m *Mover) afterRewind(ctx context.Context, r *Rewind, grant cluster.Epoch, p api.Progress) (out *api.Outcome, err error) {
	done := fmt.Sprintf("%s was rewound to %s", r.Service, r.Point)
	stopped := func() bool {
		s := m.env.Snapshot().State().ServiceByName(r.Service)
		return s != nil && s.Stopped
	}
	arrival := Arrival{Service: r.Service, Before: grant - 1, Epoch: grant, Began: m.clock.Now()}
	if stopped() {
		err = m.env.UntilService(ctx, r.Service, nil, func(s *api.Service) bool {
			return s.State == api.StateStopped || !stopped()
		})
		out = &api.Outcome{Service: r.Service, OutageMs: api.NotKnown, ReadyMs: api.NotKnown,
			Text: done + " and is still stopped", Next: []string{"hanode service start " + r.Service}}
	} else if out, err = m.AwaitArrival(ctx, arrival, p); err == nil {
		out.Text, out.Next = done+" and is active on "+out.To, []string{"hanode explain " + r.Service}
	}
	if err != nil {
		return nil, downAfterRewind(r.Service, done, r.Plan.Undo, err)
	}
	return out, nil
}

// downAfterRewind reports a service that was rewound but has not started. It keeps the remedy of the cause.
func downAfterRewind(service, done, undo string, cause error) *api.Error {
	out := &api.Error{Code: api.CodeFailed, What: done + ", but it is not running",
		Why: cause.Error(), Do: "hanode explain " + service}
	if e := (*api.Error)(nil); errors.As(cause, &e) {
		out.Why, out.Do = strings.TrimSuffix(e.What+": "+e.Why, ": "), cmp.Or(e.Do, out.Do)
	}
	if undo != "" {
		out.Do += ". The previous state has the bookmark " + undo
	}
	return out
}

// awaitRewindOnReplicas waits while reachable replicas catch up, and returns those that are not known to have the rewind.
func (m *Mover) awaitRewindOnReplicas(ctx context.Context, service string, result *cluster.RewindResult,
	p api.Progress) (missing []string) {
	var furthest uint64
	for since, reported := m.clock.Now(), false; ; reported = true {
		var waiting []string
		var progress uint64
		missing = nil
		for _, r := range m.env.Inventory(ctx, service).Replicas {
			if hasRewind(&r, result) {
				continue
			}
			if missing = append(missing, r.Node); r.Reachable {
				waiting, progress = append(waiting, r.Node), progress+r.Position.Seq
			}
		}
		if progress != furthest {
			furthest, since = progress, m.clock.Now()
		}
		if len(waiting) == 0 || m.since(since) > replicaStall {
			return missing
		}
		if !reported {
			commit.TellStep(p, "waiting until the rewind has reached %s", strings.Join(waiting, ", "))
		}
		if m.clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return missing
		}
	}
}

func hasRewind(r *loss.Replica, result *cluster.RewindResult) bool {
	return r.Reachable && r.Consistent && r.Position.Epoch >= result.Grant && r.Position.Seq >= result.Seq
}
