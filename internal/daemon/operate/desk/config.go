package desk

import (
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

// Config is what the operator's side needs of its node.
type Config struct {
	Member    *member.Member
	Dir       *member.Dir
	Version   string
	Log       *slog.Logger
	Services  Services
	News      News
	Moves     *Moves
	Incidents *Incidents // nil: none are recorded
	Alerts    *notify.Notifier
	Alarms    func() []notify.Standing // that this node has raised
	Sites     *site.Sites
	Archives  *data.Archives
	Tickets   *tickets.Keeper

	NoCgroups string // why the daemon cannot use cgroups; "" if it can
	Group     string // of the operators

	Move   func(context.Context, *decide.Order) (decide.OrderDone, error) // gives a planned move to the core, and waits for what comes of it
	End    func(anew bool)                                                // ends the daemon in good order; anew: and starts it again
	DataID func(backing string) (string, error)                           // the cluster id that the copies of a service carry; backing: of its first volume, "" if there is none yet

	ProbeFence func(ctx context.Context, d *cluster.FenceDeviceSpec, target string) error // queries a node's power status
	AgentGroup func() *cgroup.Group                                                       // see Desk.AgentGroup

	Untracked func() error // why this node cannot follow processes that leave their cgroup; may be nil
}

// Services are what this node runs.
type Services interface {
	Service(name string) Service       // nil: this node does not run it
	BeingMade(service string) bool     // it was taken down for a new spec, and comes again by itself
	Unmade(service string) string      // why it cannot be made here; "": it can, or nobody has tried
	Retry()                            // makes at once what could not be made
	Serves(v *cluster.VolumeSpec) bool // where v is to be mounted, from where it is kept
}

// Service is one of them.
type Service interface {
	IsActive() bool                         // here
	Describe(out *api.Service, self string) // its processes and checks on this node, self; where it is active, on what it listens and why it is down
	Spec() *cluster.ServiceSpec
	MayServe(now cluster.Instant) bool         // its deadline has not passed
	Serving() (cluster.Epoch, <-chan struct{}) // see service.Runner
	IsSettled() bool                           // it runs, or has failed
	WhyUnwell() string                         // "": it runs as it should
	OrderRestart(decide.Restart)               // of its processes
	RestartsDone() uint64                      // how many such orders were carried out, well or not
	CheckWith(*agent.Deps)                     // what its checks need of it
	AroundMark(ctx context.Context, name string, mark func() error) (marked bool, err error)
	Copies() Copies     // nil: it has no data
	WhyUnready() string // "": this node has what a takeover needs
}

// Copies are this node's copies of a service's volumes and regions.
type Copies interface {
	Status() (last server.Status, age time.Duration, why string) // why: there is no volume server now
	Late() bool                                                  // it has not answered in time
	Refresh(context.Context)
	Rate(volume int) (bytes, operations int64) // per second
	Order(context.Context, server.Order) (json.RawMessage, error)
	Verify(ctx context.Context, volume string, p api.Progress) (server.Verified, error)
	CompareAnew(context.Context) error
	Release(ctx context.Context, at cluster.Position) error
	Present() []string // the backing directories that are there
	Replace(ctx context.Context, present []string) error
	Disconnect(off bool) error

	Standing(context.Context) data.Standing
	Replica(context.Context) loss.Replica
	Near(ctx context.Context, guest string, within time.Duration) error
	HandTo(guest string) (done func() (cluster.Position, error))
	HandOverLeft() (bytes int64, running bool)
	ResyncProgress() int64
	Leads() bool
}

// News tells what the log has said.
type News interface {
	Wait(ctx context.Context, yes func() bool) bool // asks until the answer is yes, anew whenever the log has moved
	Reached(index uint64) bool
}

// AgentGroup returns the cgroup for OCF actions that belong to no running service, or nil.
func (b *Desk) AgentGroup() *cgroup.Group {
	if b.Cfg.AgentGroup == nil {
		return nil
	}
	return b.Cfg.AgentGroup()
}
