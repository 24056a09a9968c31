// Package operate is the operator's side of a node: it answers questions and carries out orders.
//
// Each subject has a package below this one. All of them stand on report, which says how things are, and
// that stands on desk, which reads the core and has commands committed. This package joins them to one
// api.Backend, and serves it on the socket, to other members and to load balancers.
//
// Every order gets an answer: when what it asks for is there, when that was given up, or when it has taken
// too long. What makes an order safe is decided in failover/plan and cluster/lock. Nothing here starts or
// stops anything of a service itself.
package operate

import (
	"context"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/operate/availability"
	"github.com/hanode/hanode/internal/daemon/operate/desk"
	"github.com/hanode/hanode/internal/daemon/operate/jobs"
	"github.com/hanode/hanode/internal/daemon/operate/members"
	"github.com/hanode/hanode/internal/daemon/operate/output"
	"github.com/hanode/hanode/internal/daemon/operate/report"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/operate/sites"
	"github.com/hanode/hanode/internal/daemon/operate/specs"
	"github.com/hanode/hanode/internal/daemon/operate/upkeep"
	"github.com/hanode/hanode/internal/daemon/operate/verification"
	"github.com/hanode/hanode/internal/daemon/operate/volumes"
)

// Backend answers the operator.
type Backend struct {
	*report.Reporter
	*jobOrders
	*serviceOrders
	*memberOrders
	*volumeOrders
	*specOrders
	*upkeepOrders
	*siteOrders
	*verification.Verifier
	*availability.History
	*output.Collector
}

// An embedded field has the name of its type, and these types have the same one.
type (
	jobOrders     = jobs.Orders
	serviceOrders = services.Orders
	memberOrders  = members.Orders
	volumeOrders  = volumes.Orders
	specOrders    = specs.Orders
	upkeepOrders  = upkeep.Orders
	siteOrders    = sites.Orders
)

var _ api.Backend = (*Backend)(nil)

// New makes the operator's side of a node.
func New(cfg desk.Config) *Backend {
	r := &report.Reporter{Desk: desk.New(cfg)}
	b := &Backend{Reporter: r, serviceOrders: services.New(r), volumeOrders: volumes.New(r), upkeepOrders: upkeep.New(r)}
	b.History, b.Collector = availability.New(r.Desk), output.New(r.Desk)
	b.jobOrders = jobs.New(r, b)
	b.memberOrders = members.New(r, b.serviceOrders)
	b.specOrders = specs.New(r, b.serviceOrders, b.volumeOrders)
	b.siteOrders = sites.New(r, b.serviceOrders)
	b.Verifier = verification.New(r, b)
	r.Targets, r.Verified = b.VerifyTargets, b.OpenFailures
	if cfg.Sites != nil {
		b.siteOrders.AnswerOtherSites(cfg.Sites)
		b.specOrders.AnswerOtherSites(cfg.Sites)
		b.volumeOrders.AnswerOtherSites(cfg.Sites)
		b.Verifier.AnswerOtherSites(cfg.Sites)
	}
	return b
}

// Explain adds to the report what only the other site knows.
func (b *Backend) Explain(ctx context.Context, target string) (*api.Explanation, error) {
	out, err := b.Reporter.Explain(ctx, target)
	if err == nil {
		b.TellSiteAside(ctx, out.Decision)
	}
	return out, err
}
