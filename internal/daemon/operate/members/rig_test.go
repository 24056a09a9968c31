package members

import (
	"context"
	"crypto/x509"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
)

var (
	show, result = daemontest.Show, daemontest.Result
	errInjected  = errors.New("injected fault")
)

// rig is the handlers of node a, with fakes for their neighbors. db is active on a, and b is in sync.
type rig struct {
	*daemontest.Cluster
	ctx   context.Context
	h     *Handlers
	order api.Order

	calls    []string // what the neighbors were asked to do
	fail     string   // the call that fails
	links    []link.LinkState
	statuses []api.Status // what a wait sees before it times out
	behind   string       // the node whose replica is missing writes
	probe    func(*preflight.FenceCheck)
}

func newRig(t *testing.T) *rig {
	c := daemontest.New(t, daemontest.Config{Spec: daemontest.DB})
	c.Grant("db", "a")
	r := &rig{Cluster: c, ctx: t.Context(), order: api.Order{Who: "alice"}, statuses: []api.Status{{}}}
	r.h = &Handlers{Deps{Self: "a", RootCert: new(x509.Certificate), Cluster: c, News: c, Commits: c.Commits, Peers: c.Peers, Replicas: r, Points: r,
		Reporter: r, Preflight: r, Verifier: r, Services: r, Member: r, Mesh: r, Raft: r,
		End: func(restart bool) { _ = r.call("End", restart) }}}
	return r
}

// Phrases in the text of rig.done.
const nothingLogged, noEffect = "log:[]", "calls:[] log:[]"

// done shows the result of an operation, the calls of its neighbors, and the commands in the log.
func (r *rig) done(value any, err error) string {
	return result(value, err) + " calls:" + show(r.calls) + " log:" + show(r.Commands())
}

func (r *rig) call(name string, args ...any) error {
	r.calls = append(r.calls, name+"("+show(args...)+")")
	if name == r.fail {
		return errInjected
	}
	return nil
}

func failing(call string) func(*rig) { return func(r *rig) { r.fail = call } }
func dryRun(r *rig)                  { r.order.Plan = true }
func stalePlan(r *rig)               { r.order.Base = 1 }
func noQuorum(r *rig)                { r.Down("b", "w") }
func stopped(r *rig)                 { r.Stop(errInjected) }
func logRefuses(r *rig)              { r.RefuseCommit(1, "the log says no") }
func withoutB(r *rig)                { r.EditMember("b", func(m *state.Member) { m.Removed = true }) }
func notAdmitted(r *rig)             { r.Edit(func(st *state.State) { st.Group.Admitted[1].Inc = 0 }) }
func stopDB(r *rig)                  { r.EditService("db", func(s *state.Service) { s.Stopped = true }) }

func (r *rig) Inventories(context.Context, []string) []loss.Inventory {
	inv := loss.Inventory{Service: "db"}
	for _, node := range []string{"a", "b"} {
		k := loss.Replica{Node: node, Reachable: true, HasData: true, Consistent: true, Origin: "db",
			History: replication.History{{Epoch: 1, First: 1}}, Position: cluster.Position{Epoch: 1, Seq: 9}}
		if node == r.behind {
			k.Position.Seq = 5
		}
		inv.Replicas = append(inv.Replicas, k)
	}
	return []loss.Inventory{inv}
}

func (r *rig) Archives(context.Context, string) (*api.Archives, error) { return new(api.Archives), nil }

func (r *rig) MoveRisk(_ context.Context, moves ...inventory.Move) api.Risk {
	return api.Risk{Text: show(moves)}
}
func (r *rig) ServicesWithReplica(func(loss.Replica) bool) []string        { return []string{"db"} }
func (r *rig) StopWarnings(_ context.Context, services ...string) []string { return services }
func (r *rig) Patience(string) time.Duration                               { return time.Minute }
func (r *rig) History() *forecast.History                                  { return new(forecast.History) }
func (r *rig) AgreedTime() (time.Time, bool)                               { return time.Now(), true }
func (r *rig) Links() []link.LinkState                                     { return r.links }
func (r *rig) Self() link.Peer                                             { return link.Peer{Addrs: []netip.AddrPort{address("192.0.2.1")}} }
func (r *rig) Kick() error                                                 { return r.call("Kick") }
func (r *rig) Leader() (string, bool, uint64)                              { return "", r.Snapshot().Leader() == 1, 1 }
func (r *rig) TransferTo(_ context.Context, id string) error               { return r.call("TransferTo", id) }

func address(ip string) netip.AddrPort { return netip.MustParseAddrPort(ip + ":7400") }

func (r *rig) Until(_ context.Context, _ time.Duration, _ api.Progress, look func(*api.Status) (bool, string)) error {
	var done bool
	var last string
	for _, st := range r.statuses {
		if done, last = look(&st); done {
			return nil
		}
		time.Sleep(time.Second)
	}
	return api.Errorf(api.CodeTimeout, "%s", last)
}

func (r *rig) RunFenceChecks(_ context.Context, checks []preflight.FenceCheck) {
	for i := range checks {
		if _ = r.call("Probe", checks[i].Target); r.probe != nil {
			r.probe(&checks[i])
		}
	}
}

func (r *rig) VerifyMoves(_ context.Context, o api.Order, _ string, _ api.Progress, moves ...inventory.Move) ([]string, error) {
	if o.SkipVerify {
		return nil, nil
	}
	return []string{"unverified"}, r.call("Verify", moves)
}

func (r *rig) Desire(_ context.Context, _ api.Order, service, want string, _ int64) (*api.Outcome, error) {
	return nil, r.call("Desire", service, want)
}

func (r *rig) MakePass(_ context.Context, name, role, who string) (*membership.Pass, error) {
	return &membership.Pass{Key: "secret"}, r.call("MakePass", name, role, who)
}

func (r *rig) MakeToken(_ context.Context, i membership.Invitation) (pki.Token, uint64, error) {
	return pki.Token{}, 7, r.call("MakeToken", i)
}
