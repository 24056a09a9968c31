// Package local declares what the handlers and the status need from the services on this node.
// Package node implements it.
package local

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

// Services are what this node runs.
type Services interface {
	Service(name string) Service         // nil: this node does not run it
	BeingMade(service string) bool       // it is being recreated for a new spec
	Unmade(service string) string        // why it cannot be made here; "": it can, or nobody has tried
	SetupError(cluster.ServiceNo) string // the same by number, without waiting for the event loop
	Retry()                              // makes at once what could not be made
	Serves(v *cluster.VolumeSpec) bool   // where v is to be mounted, from where it is kept
}

// Service is one of them.
type Service interface {
	IsActive() bool            // here
	Report(self string) Report // self is the name of this node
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
	Database() Database // nil: it has no replication block
	WhyUnready() string // "": this node has what a takeover needs
}

// Database is this node's replica of a database that replicates its own data.
type Database interface {
	Status() *api.Replication
	Replica(context.Context) loss.Replica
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
	Tenure() cluster.Epoch
	Replace(ctx context.Context, present []string, judgedIn cluster.Epoch) error
	Disconnect(off bool) error

	Standing(context.Context) data.Standing
	Replica(context.Context) loss.Replica
	Near(ctx context.Context, guest string, within time.Duration) error
	HandTo(guest string) (done func() (cluster.Position, error))
	HandOverLeft() (bytes int64, running bool)
	ResyncProgress() int64
	Leads() bool
}

// Report is the state of a service on this node.
type Report struct {
	Spec       *cluster.ServiceSpec // the one in use, which may be older than the cluster's
	Processes  []api.Process
	Checks     []api.Check
	Names      []api.DNSName
	Listens    []string // the addresses on which it was last seen to listen
	ListensUDP []string
	Down       string // why it does not serve; "" if no reason is known
	Recovering bool   // it is ready again, but Down has not ended yet
	Outdated   bool   // the database of its readers block is not current here
}
