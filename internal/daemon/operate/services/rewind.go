package services

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
)

// reopenWait is how long a refused plan is repeated for a stopped service. Its last active node reopens its replica after the stop.
const reopenWait = 3 * time.Second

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
	if r.NoUndo && !s.upgraded {
		return nil, refuseRewind(r.Service, "--no-undo requires feature level 6", "upgrade all members, then run hanode upgrade finish")
	}
	plan, err := b.planRewind(ctx, r, &s)
	var refusal *api.Error
	for s.Stopped && !r.Local && errors.As(err, &refusal) && refusal.Code == api.CodeRefused && time.Since(began) < reopenWait {
		time.Sleep(reopenWait / 10)
		if s = b.rewindable(r.Service); s.refusal != nil {
			return nil, s.refusal
		}
		plan, err = b.planRewind(ctx, r, &s)
	}
	if err != nil {
		return nil, err
	}
	if r.Plan {
		return &api.Outcome{Service: r.Service, Plan: b.Commits.Based(plan)}, nil
	}
	out, err := b.Mover.Rewind(ctx, moves.Rewind{Order: r.Order, Service: r.Service, Epoch: s.epoch, Plan: plan.Rewind, NoUndo: r.NoUndo,
		Point: pointText(&plan.Rewind.Point)}, p)
	if err == nil {
		out.From, out.TookMs = s.Name(), api.Ms(time.Since(began))
		if r.NoUndo {
			out.Text += ". An archive that has no disk space stays paused, so check that restore points are being recorded"
			out.Next = append(out.Next, "hanode rewind list "+r.Service)
		}
	}
	return out, err
}
