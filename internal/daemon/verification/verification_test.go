package verification

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func TestANodeOutsideAServiceGetsTheSameResults(t *testing.T) {
	sp := &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a", "b"},
		Volumes: []cluster.VolumeSpec{{Name: "data"}}, Processes: []cluster.ProcessSpec{{Name: "app"}}}}}
	st := &api.Status{Node: "d", Services: []api.Service{{Name: "db", State: api.StateActive, Active: "a", InSync: []string{"a", "b"}}}}
	active := &api.Status{Node: "a", Services: []api.Service{{Name: "db",
		Processes: []api.Process{{Name: "app", Restarts: 3}}, Checks: []api.Check{{Name: "port", State: "failing", From: "a"}}}}}
	completeStatus(st, map[string]*api.Status{"a": active})

	checks := verify.Evaluate(&verify.Facts{Spec: sp, Status: st}).Checks
	for id, want := range map[string]string{"volume.in-sync": api.VerifyOK, "service.restarts": api.VerifyWarn, "service.checks-succeed": api.VerifyWarn} {
		if got := checks[slices.IndexFunc(checks, func(c api.VerifyCheck) bool { return c.ID == id })]; got.State != want {
			t.Errorf("%s: got %+v, want %s", id, got, want)
		}
	}
}

func TestTheFactsComeFromAllSourcesOfBothSites(t *testing.T) {
	const fenced = `fence_device "pdu" {
		agent = "fence_dummy"
		plugs = ["1", "2"]
		nodes = ["a", "b"]
	}
	service "web" {
		nodes = ["a", "b"]
		fence = "try"
	}`
	inCluster(t, daemontest.Config{Members: "a b c", Guests: "x y", Spec: daemontest.TwoSiteDB + fenced}, func(f *fixture) {
		f.c.Down("c")
		f.c.Edit(func(st *state.State) {
			st.Tokens = []state.Token{{Until: 1, Used: true}, {Until: 2}}
			st.Compiled().Service("db").SiteFailover = "automatic"
		})
		f.health = []membership.Health{{Member: 1, Known: true}}
		f.health[0].Degraded, f.health[0].Note = true, "slow disk"
		daemontest.Answer(f.c.Node("b"), api.OpVerifyFacts, json.RawMessage(`{"Services": {"db": {"Active": true}}}`), nil)
		daemontest.Answer(f.c.Node("b"), api.OpStatus, &api.Status{Services: []api.Service{{Name: "db", Checks: []api.Check{{Name: "port"}}}}}, nil)
		got := must(f.v.gather(f.t.Context(), ""))

		var nodes []string
		for _, n := range got.Nodes {
			nodes = append(nodes, fmt.Sprintf("%s/%v/%d/%s", n.Name, n.Remote, len(n.Services), n.Why))
		}
		f.want(nodes, "[a/false/2/ b/false/2/ c/false/0/c is unreachable x/true/1/]")
		f.want(got.Nodes[1].Services["db"].Active, "true")
		f.want(got.Nodes[1].Services["web"].Why, "b does not have the service in its spec yet")
		f.want(got.Nodes[3].Services["db"].Why, "sent by x at lyon")
		f.want(got.Status.Service("db").Checks, "port")
		f.want(got.Health, "Unhealthy:slow disk", "b has not reported its health", "c is unreachable")
		f.want(got.Fencing["a"], "Node:b Tested:false")
		// The daemon has no handlers for these operations.
		reasons := []string{got.Certs.Why, got.Operators.Why, got.Upgrade.Why, got.Sites.Why, got.Arbiter.Why}
		if slices.Contains(reasons, "") || !got.Decisions.Known || len(got.Tokens) != 1 || got.Tokens[0].UnixMilli() != 2 {
			f.t.Errorf("reasons %q, decisions %v, tokens %v", reasons, got.Decisions, got.Tokens)
		}
		f.want(len(must(f.v.gather(f.t.Context(), "web")).Nodes), "2")
		f.heard = time.Time{}
		f.want(must(f.v.gather(f.t.Context(), "db")).Nodes[2].Why, "x is unreachable")
	})
}

func TestANodeWithoutFactsIsReportedWithTheReason(t *testing.T) {
	inCluster(t, daemontest.Config{}, func(f *fixture) {
		b := f.c.Node("b")
		why := func() string { return must(f.v.gather(f.t.Context(), "")).Nodes[1].Why }
		f.want(why(), "b runs a version of hanode that has no verify")
		daemontest.Answer(b, api.OpVerifyFacts, nil, errors.New("broken"))
		f.want(why(), "b did not report its facts: broken")
		daemontest.Answer(b, api.OpVerifyFacts, json.RawMessage("7"), nil)
		f.want(why(), "cannot unmarshal")
		synctest.Wait()
		f.want(b.OpenConnections(), "0")
		api.OpVerifyFacts.BindQuiet(b.Ops, func(ctx context.Context, _ api.VerifyFactsRequest) (json.RawMessage, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		f.want(why(), "b did not answer in time")
		f.c.Down("b")
		f.want(f.v.askMember(f.t.Context(), "b", api.VerifyFactsRequest{}, nil), "b is unreachable")
	})
}

func TestAnIncompleteVerificationLeavesNoReport(t *testing.T) {
	inCluster(t, daemontest.Config{Spec: licensed}, func(f *fixture) {
		ctx, cancel := context.WithTimeout(f.t.Context(), time.Hour)
		defer cancel()
		f.want(errorOf(f.v.Verify(ctx, api.VerifyRequest{Service: "mail"})), "no service mail")
		f.statusErr = errors.New("no status")
		f.want(errorOf(f.v.Verify(ctx, api.VerifyRequest{})), "no status")
		f.v.turn <- struct{}{} // another one is running
		f.want(errorOf(f.v.Verify(ctx, api.VerifyRequest{})), "deadline exceeded")
		f.want(must(f.v.LastVerify(ctx, api.StatusQuery{Local: true})).At.IsZero(), "true")
	})
}
