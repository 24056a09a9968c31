package upkeep

import (
	"context"
	"errors"
	"testing"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/replication/loss"
)

var (
	show, result = daemontest.Show, daemontest.Result
	errInjected  = errors.New("injected fault")
)

// rig is the handlers of node a, with fakes for their neighbors. db is active on a, and has a replica on x at lyon.
type rig struct {
	*daemontest.Cluster
	local.Services
	ctx   context.Context
	h     *Handlers
	order api.Order

	calls    []string // what the neighbors were asked to do
	err      error    // of the reporter and the stored log
	status   api.Status
	trials   []notify.Trial
	links    []link.LinkState
	replicas []loss.Replica
	here     local.Service
}

func newRig(t *testing.T) *rig {
	c := daemontest.New(t, daemontest.Config{Spec: daemontest.TwoSiteDB, Guests: "x y"})
	c.Grant("db", "a")
	r := &rig{Cluster: c, ctx: t.Context(), order: api.Order{Who: "alice"}}
	r.h = &Handlers{Deps{Self: "a", Release: daemontest.Version, Cluster: c, Local: r, Commits: c.Commits, Peers: c.Peers,
		Replicas: r, Reporter: r, Member: r, Mesh: r, Raft: r, Sites: r, Alerts: r,
		ActiveAlarms:    func() []notify.Standing { return nil },
		End:             func(restart bool) { r.call("End", restart) },
		RequestRecovery: func(off []string, who, _ string) (string, error) { r.call("Recover", off, who); return "f00d", nil }}}
	return r
}

// noEffect is a phrase in the text of rig.done.
const noEffect = "calls:[] log:[]"

// done shows the result of an operation, the calls of its neighbors, and the commands in the log.
func (r *rig) done(value any, err error) string {
	return result(value, err) + " calls:" + show(r.calls) + " log:" + show(r.Commands())
}

func (r *rig) call(name string, args ...any) { r.calls = append(r.calls, name+"("+show(args...)+")") }

func dryRun(r *rig)   { r.order.Plan = true }
func failing(r *rig)  { r.err = errInjected }
func noQuorum(r *rig) { r.Down("b", "w") }
func stopped(r *rig)  { r.Stop(errInjected) }

func (r *rig) Service(string) local.Service                { return r.here }
func (r *rig) Alarms(context.Context) ([]api.Alarm, error) { return r.status.Alarms, r.err }
func (r *rig) Newest(int) []*api.Decision                  { return nil }
func (r *rig) Health() []membership.Health                 { return nil }
func (r *rig) StoredState() (*state.State, error)          { return r.State(), r.err }
func (r *rig) Links() []link.LinkState                     { return r.links }
func (r *rig) Stats() raft.Stats                           { return raft.Stats{} }
func (r *rig) Own() string                                 { return "paris" }

func (r *rig) Status(context.Context, api.StatusQuery) (*api.Status, error) { return &r.status, r.err }
func (r *rig) Incident(_ context.Context, id string) (*api.Incident, error) {
	return &api.Incident{ID: id}, r.err
}

func (r *rig) Inventories(_ context.Context, services []string) (all []loss.Inventory) {
	for _, name := range services {
		all = append(all, loss.Inventory{Service: name, Replicas: r.replicas})
	}
	return all
}

func (r *rig) Test(_ context.Context, name string, _ notify.Alarm) []notify.Trial {
	r.call("Alert", name)
	return r.trials
}
