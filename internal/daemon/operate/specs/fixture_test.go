package specs

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/preflight"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

// neighbors fakes what only this package needs. Every service writes 2 MiB/s, and a has no real-time scheduling.
type neighbors struct{ *Env }

func (n neighbors) Validate(_ context.Context, r api.ValidateRequest) (*api.Validation, error) {
	return &api.Validation{Node: "a", Stored: storedUpTo("a", 5), Files: map[string]string{"/etc/db": "one"}}, n.Call("validate", r.Services)
}

func (n neighbors) ProbeOn(_ context.Context, node string, _ api.FenceProbeRequest, _ time.Duration) (string, error) {
	return "", n.Call("watchdog", node)
}

func (n neighbors) RunFenceChecks(_ context.Context, checks []preflight.FenceCheck) {
	for i, k := range checks {
		if err := n.Call("fence", k.Target); err != nil {
			checks[i].Failure = err.Error()
		}
	}
}

func (n neighbors) TooManyForOlder(*cluster.Spec) []spec.Problem {
	if err := n.Call("count services"); err != nil {
		return []spec.Problem{{What: "too many services"}}
	}
	return nil
}

func (n neighbors) AddRestarts(*api.Plan, *cluster.Spec, *cluster.Spec) { _ = n.Call("add restarts") }
func (n neighbors) History() *forecast.History                          { return new(forecast.History) }
func (n neighbors) Fitness() []membership.Fitness {
	return []membership.Fitness{{Name: "a", Known: true}}
}

func (n neighbors) Begin(context.Context, api.Order, moves.Change) *moves.Change { return nil }

func (n neighbors) Desire(_ context.Context, _ api.Order, service, want string, _ int64) (*api.Outcome, error) {
	return nil, n.Call(want, service)
}

func (n neighbors) Service(_ context.Context, r api.ServiceRequest, _ api.Progress) (*api.Outcome, error) {
	return nil, n.Call(r.Action, r.Service)
}

func (n neighbors) Volume(context.Context, api.VolumeRequest, api.Progress) (*api.VolumeAnswer, error) {
	return &api.VolumeAnswer{Nodes: []api.VolumeNode{{Volumes: []api.VolumeOne{{RateBytes: 2 << 20}}}}}, nil
}

func (n neighbors) Links() []link.LinkState {
	b := cluster.NodeID{2}
	return []link.LinkState{{Peer: b, RTT: time.Millisecond}, {Peer: b, Up: true, RTT: 2 * time.Millisecond},
		{Peer: b, Up: true, RTT: time.Second}}
}

func handlers(e *Env) *Handlers {
	n := neighbors{e}
	return &Handlers{Deps: Deps{Self: "a", Log: e.Log(), Cluster: e, News: e, Commits: e.Commits, Peers: e.Peers, Replicas: e.Replicas,
		Points: e.Points, Reporter: e.Reporter, Verifier: e.Verifier, Sites: e.Sites, Preflight: n, Services: n, Volumes: n,
		Member: n, Mesh: n}}
}

var paris = daemontest.Config{Guests: "x"}

func query[R, A any](t *testing.T, op func(*Handlers, context.Context, R) (A, error), common ...Step) Case[R] {
	return Suite(t, paris, func(e *Env, r R) (A, error) { return op(handlers(e), e.Ctx, r) }, bFinds(api.Validation{}),
		All(common...))
}

func applying(t *testing.T, common ...Step) Case[api.ApplyRequest] {
	return Suite(t, paris, func(e *Env, r api.ApplyRequest) (*api.Outcome,
		error) {
		return handlers(e).Apply(e.Ctx, r, e.Progress)
	},
		bFinds(api.Validation{}), All(common...))
}

func bFinds(v api.Validation) Step {
	v.Node = "b"
	return Peer("b", api.OpValidate, &v)
}

func db(lines ...string) string { return Block("db", "a b", lines...) }

func apply(text string, remove ...string) api.ApplyRequest {
	return api.ApplyRequest{Order: Alice, Text: text, Remove: remove}
}

func preview(text string, remove ...string) api.ApplyRequest {
	return api.ApplyRequest{Order: Plan, Text: text, Remove: remove}
}

const (
	logs      = `volume "logs" { path = "/srv/logs" }`
	sameFiles = `same_files = ["/etc/db"]`
)

var (
	web      = Block("web", "a")
	onA, onB = Grant("db", "a"), Grant("db", "b")
)
