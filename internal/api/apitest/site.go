package apitest

import (
	"context"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func (f *Fake) SiteInvite(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Token, error) {
	if err := f.ask(ctx); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	return &api.Token{Token: "hn1-guest", Role: "guest", Expires: api.At(f.state.At.Add(10 * time.Minute)), Decision: "D-1"}, nil
}

func (f *Fake) SiteJoin(ctx context.Context, r api.SiteRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site join", r.Order, p, func() string { return "paris and lyon are linked" })
}

func (f *Fake) SiteRemove(ctx context.Context, r api.SiteRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site remove "+r.Site, r.Order, p, func() string { return r.Site + " is no longer linked" })
}

func (f *Fake) SiteStatus(ctx context.Context, _ api.SiteQuery) (*api.SiteStatus, error) {
	if err := f.ask(ctx); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	return &api.SiteStatus{At: f.state.At, Node: f.state.Node, Site: "paris",
		Services: api.List[api.SiteService]{{Name: "db", State: api.SiteHere, Holder: "paris", Home: "paris", Other: "lyon", Active: "a", Failover: "manual",
			LossMs: api.Ms(800 * time.Millisecond), IfLost: "down until you run hanode site failover db at lyon"}},
		Links:  api.List[api.SiteLink]{{Site: "lyon", Cluster: "shop", Guest: "c", State: "connected", HeardMs: 2000}},
		Copies: api.List[api.SiteCopy]{{Service: "db", From: "paris", Site: "lyon", Node: "c", State: "follows", AgeMs: 800, MaxLagMs: api.Ms(30 * time.Second)}}}, nil
}

func (f *Fake) SiteSwitchover(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site switchover "+r.Service, r.Order, p, func() string { return r.Service + " is active at lyon" })
}

func (f *Fake) SiteFailback(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site failback "+r.Service, r.Order, p, func() string { return r.Service + " is active at paris" })
}

func (f *Fake) SiteFailover(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site failover "+r.Service, r.Order, p, func() string { return r.Service + " is active at lyon" })
}

func (f *Fake) SiteClaim(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return f.simple(ctx, "site claim "+r.Service, r.Order, p, func() string { return r.Service + " is active at paris" })
}
