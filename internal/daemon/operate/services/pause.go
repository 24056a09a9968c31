package services

import (
	"context"
	"time"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/operate/desk"
)

func (b *Orders) Pause(ctx context.Context, r api.PauseRequest, _ api.Progress) (*api.Outcome, error) {
	d := r.ForMs.D()
	if d <= 0 {
		d = desk.DefaultPause
	}
	return b.each(ctx, r, "pause", time.Now().Add(d).UnixMilli())
}

func (b *Orders) Resume(ctx context.Context, r api.PauseRequest, _ api.Progress) (*api.Outcome, error) {
	paused := member.Ask(b.Member, func(c *decide.Core) bool {
		s := c.State().ServiceByName(r.Service)
		return s != nil && s.PausedUntil != 0
	})
	out, err := b.each(ctx, r, "resume", 0)
	if err == nil && !r.All && !r.Plan && !paused {
		out.Text = r.Service + " was not paused"
	}
	return out, err
}

func (b *Orders) each(ctx context.Context, r api.PauseRequest, want string, until int64) (*api.Outcome, error) {
	names := []string{r.Service}
	if r.All {
		names = nil
		_ = b.Member.On(func(c *decide.Core) {
			for i := range c.State().Services {
				names = append(names, c.State().Services[i].Name)
			}
		})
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
		return &api.Outcome{Plan: b.Based(desirePlan(want, desk.ServiceList(names), nil))}, nil
	}
	if len(names) > 1 {
		out.Text = recorded(want, desk.ServiceList(names))
	}
	return out, nil
}
