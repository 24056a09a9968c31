package api

import (
	"context"
	"net/http"
)

// Arbiters gives linked sites their third party.
type Arbiters interface {
	// ArbiterJoin makes the arbiter of the token that of this site and of those linked with it.
	// Without a token it tells them of the one that this site has.
	ArbiterJoin(ctx context.Context, r SiteRequest, p Progress) (*Outcome, error)
	ArbiterRemove(ctx context.Context, r SiteRequest, p Progress) (*Outcome, error)
	ArbiterStatus(ctx context.Context) (*ArbiterStatus, error)
}

// ArbiterStatus is the arbiter as one node of each site finds it now.
type ArbiterStatus struct {
	Sites List[ArbiterView] `json:"sites"` // this one first
}

// ArbiterView is the arbiter of one site.
type ArbiterView struct {
	Site    string `json:"site"`
	ID      string `json:"id"` // "": it has none, or did not say
	Name    string `json:"name"`
	Address string `json:"address"`
	Problem string `json:"problem"` // "": it answers
}

// WitnessArbiter is one pair of sites for which a witness is the arbiter.
type WitnessArbiter struct {
	Name    string       `json:"name"`
	ID      string       `json:"id"`
	State   string       `json:"state"` // up, invited, expired, stopped, failed
	Sites   List[string] `json:"sites"`
	HeardMs Millis       `json:"heard_ms"` // -1: nobody has asked since it started
	Note    string       `json:"note"`
}

const (
	pathArbiter       = "/v1/sites/arbiter"
	pathArbiterJoin   = "/v1/sites/arbiter/join"
	pathArbiterRemove = "/v1/sites/arbiter/remove"
)

func (s *Server) routeArbiter(mux *http.ServeMux) {
	b := s.cfg.Backend
	get(mux, pathArbiter, func(ctx context.Context, _ *http.Request) (any, error) { return b.ArbiterStatus(ctx) })
	order(mux, pathArbiterJoin, b.ArbiterJoin)
	order(mux, pathArbiterRemove, b.ArbiterRemove)
}

func (c *Client) ArbiterJoin(ctx context.Context, r SiteRequest, p Progress) (*Outcome, error) {
	return send[Outcome](ctx, c, pathArbiterJoin, r, p)
}

func (c *Client) ArbiterRemove(ctx context.Context, r SiteRequest, p Progress) (*Outcome, error) {
	return send[Outcome](ctx, c, pathArbiterRemove, r, p)
}

func (c *Client) ArbiterStatus(ctx context.Context) (*ArbiterStatus, error) {
	return getOne[ArbiterStatus](ctx, c, pathArbiter)
}
