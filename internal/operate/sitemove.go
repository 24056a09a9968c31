package operate

import (
	"context"

	"github.com/hanode/hanode/internal/api"
)

func (b sites) SiteSwitchover(context.Context, api.SiteMoveRequest, api.Progress) (*api.Outcome, error) {
	return nil, api.Refusal("site switchover refused", "this version moves no service between sites", "hanode site status")
}

func (b sites) SiteFailback(context.Context, api.SiteMoveRequest, api.Progress) (*api.Outcome, error) {
	return nil, api.Refusal("site failback refused", "this version moves no service between sites", "hanode site status")
}

func (b sites) SiteFailover(context.Context, api.SiteMoveRequest, api.Progress) (*api.Outcome, error) {
	return nil, api.Refusal("site failover refused", "this version moves no service between sites", "hanode site status")
}

func (b sites) SiteClaim(context.Context, api.SiteMoveRequest, api.Progress) (*api.Outcome, error) {
	return nil, api.Refusal("site claim refused", "this version moves no service between sites", "hanode site status")
}
