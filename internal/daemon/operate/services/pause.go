package services

import (
	"context"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

func (b *Handlers) Pause(ctx context.Context, r api.PauseRequest, _ api.Progress) (*api.Outcome, error) {
	d := r.ForMs.D()
	if d <= 0 {
		d = commit.DefaultPause
	}
	return b.each(ctx, r, "pause", time.Now().Add(d).UnixMilli())
}

func (b *Handlers) Resume(ctx context.Context, r api.PauseRequest, _ api.Progress) (*api.Outcome, error) {
	s := b.Cluster.Snapshot().State().ServiceByName(r.Service)
	paused := s != nil && s.PausedUntil != 0
	out, err := b.each(ctx, r, "resume", 0)
	if err == nil && !r.All && !r.Plan && !paused {
		out.Text = r.Service + " was not paused"
	}
	return out, err
}

func (b *Handlers) each(ctx context.Context, r api.PauseRequest, want string, until int64) (*api.Outcome, error) {
	names := []string{r.Service}
	if r.All {
		names = nil
		c := b.Cluster.Snapshot()
		for i := range c.State().Services {
			names = append(names, c.State().Services[i].Name)
		}
	}
	out := &api.Outcome{Text: "there are no services"}
	for _, name := range names {
		o, err := b.Desire(ctx, r.Order, name, want, until)
		if err != nil {
			return nil, err
		}
		o.Decisions = append(out.Decisions, o.Decision)
		out = o
	}
	if len(names) > 1 && r.Plan {
		return &api.Outcome{Plan: b.Commits.Based(desirePlan(want, commit.ServiceList(names), nil))}, nil
	}
	if len(names) > 1 {
		out.Text = recorded(want, commit.ServiceList(names))
	}
	return out, nil
}
