package operate

import (
	"context"
	"log/slog"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// Config is what the operator's side needs of its node.
type Config struct {
	Member    *member.Member
	Dir       *member.Dir
	Version   string
	Log       *slog.Logger
	Services  local.Services
	News      snapshot.News
	Moves     *status.Moves
	Incidents *status.Incidents // nil: none are recorded
	Alerts    *notify.Notifier
	Alarms    func() []notify.Standing // that this node has raised
	Sites     *site.Sites
	Archives  *data.Archives
	Tickets   *tickets.Keeper

	NoCgroups string // why the daemon cannot use cgroups; "" if it can
	Group     string // of the operators

	Move   func(context.Context, *decide.Order) (decide.OrderDone, error) // gives a planned move to the core, and waits for what comes of it
	End    func(restart bool)                                             // stops the daemon gracefully
	DataID func(backing string) (string, error)                           // the cluster id that the copies of a service carry; backing: of its first volume, "" if there is none yet

	ProbeFence func(ctx context.Context, d *cluster.FenceDeviceSpec, target string) error // queries a node's power status
	Obstacle   func(ctx context.Context, service string) string                           // why a service would not start on this standby
	AgentGroup func() *cgroup.Group                                                       // for OCF actions that belong to no service

	Untracked func() error // why this node cannot follow processes that leave their cgroup; may be nil

	LocalSpec func(cluster.ServiceSpec) cluster.ServiceSpec // redirects directories in simulated time; may be nil
}
