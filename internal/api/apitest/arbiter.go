package apitest

import (
	"context"

	"github.com/hanode/hanode/internal/api"
)

func (f *Fake) ArbiterJoin(ctx context.Context, r api.SiteRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site arbiter join", r.Order, p, func() string { return "shop is the arbiter of paris and lyon" })
}

func (f *Fake) ArbiterRemove(ctx context.Context, r api.SiteRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site arbiter remove", r.Order, p, func() string { return "shop is the arbiter no longer" })
}

func (f *Fake) ArbiterStatus(ctx context.Context) (*api.ArbiterStatus, error) {
	if err := f.ask(ctx); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	return &api.ArbiterStatus{Sites: []api.ArbiterView{{Site: "paris", ID: "6f1c0a52", Name: "shop", Address: "10.3.0.9:7400"}}}, nil
}
