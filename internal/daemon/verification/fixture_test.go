package verification

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/verify"
)

const licensed = `service "web" {
	nodes = ["a", "b"]
	verify "license" {
		exec        = ["/license"]
		timeout     = "4s"
		before_move = true
	}
}
`

// fixture is the verifier of one node, by default a, and the fakes of its neighbors. All services are active on b.
type fixture struct {
	local.Services
	t *testing.T
	c *daemontest.Cluster
	v *Verifier

	command   func(context.Context) (launch.Result, error) // of a verify block
	statusErr error
	health    []membership.Health
	heard     time.Time // from the other site
	running   local.Service
	unmade    string
}

func inCluster(t *testing.T, cfg daemontest.Config, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, c: daemontest.New(t, cfg), heard: time.Now()}
		f.exitWith(0)
		defer launch.Simulate(func(ctx context.Context, _ launch.Program) (launch.Result, error) { return f.command(ctx) })()
		self := f.c.Commits.Self
		f.c.Node(self).OnStatus = f.Status
		f.v = New(Deps{Self: self, StateDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Cluster: f.c, Local: f,
			API: f.c.Node(self), Peers: f.c.Peers, Reporter: f, Member: f, Sites: f})
		m := f.v.machine
		m.Root, m.Env.Executable = f.v.StateDir, func(string, string) error { return nil }
		m.Env.Interfaces = func() ([]spec.Interface, error) { return nil, nil }
		m.Inspect = func(context.Context, []cluster.ServiceSpec, bool) map[verify.Aspect][]spec.Problem { return nil }
		test(f)
	})
}

func (f *fixture) exitWith(code int) {
	f.command = func(context.Context) (launch.Result, error) {
		return launch.Result{Code: code, Output: []byte("no license")}, nil
	}
}

func (f *fixture) Status(context.Context, api.StatusQuery) (*api.Status, error) {
	st := &api.Status{Node: f.v.Self}
	for _, s := range f.c.State().Services {
		st.Services = append(st.Services, api.Service{Name: s.Name, State: api.StateActive, Active: "b"})
	}
	return st, f.statusErr
}

func (f *fixture) Call(_ context.Context, site, node, _ string, _, reply any) error {
	return json.Unmarshal([]byte(`{"Services": {"db": {"Why": "sent by `+node+` at `+site+`"}}}`), reply)
}

func (f *fixture) Surveyed(string) api.SiteService { return api.SiteService{} }

func (f *fixture) Decisions(context.Context, int) ([]api.Decision, error) { return nil, nil }
func (f *fixture) Health() []membership.Health                            { return f.health }
func (f *fixture) Visit(string) site.Visit                                { return site.Visit{Heard: f.heard} }
func (f *fixture) Service(string) local.Service                           { return f.running }
func (f *fixture) Unmade(string) string                                   { return f.unmade }

// want checks that a value, printed with the names of its fields, contains texts.
func (f *fixture) want(got any, parts ...string) {
	f.t.Helper()
	for _, part := range parts {
		if text := fmt.Sprintf("%+v", got); !strings.Contains(text, part) {
			f.t.Errorf("%q is missing from %s", part, text)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
