package node

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestPlansSayWhatWouldHappen(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	tr.apply(ctx, hot+"service \"solo\" {\n  nodes = [\"a\"]"+sleeps)
	tr.settled(ctx)
	eventually(t, "solo runs", func() bool { return tr.service("solo").State == api.StateActive })
	op, dry := tr.a.operator, api.Order{Who: "test", Plan: true}
	says := func(out *api.Outcome, err error) string {
		if err != nil {
			return err.Error()
		}
		if out.Plan == nil {
			return out.Text
		}
		return out.Plan.Order + "; " + strings.Join(out.Plan.Warnings, "; ")
	}
	want := func(got, words string) {
		t.Helper()
		if !strings.Contains(got, words) {
			t.Errorf("got %q, want %q", got, words)
		}
	}
	want(says(api.OpMemberRemove.Call(ctx, op, api.MemberRequest{Order: dry, Name: "w"}, nil)), "only 2 voters and no automatic failover. If a or b fails")
	want(says(api.OpUndrain.Call(ctx, op, api.MemberRequest{Order: dry, Name: "b"}, nil)), "allow services to run on b")
	want(says(api.OpResume.Call(ctx, op, api.PauseRequest{Order: dry, All: true}, nil)), "resume db, solo")
	want(says(api.OpDrain.Call(ctx, op, api.MemberRequest{Order: dry, Name: "a"}, nil)), "drain of a refused")
	if _, err := api.OpService.Call(ctx, op, api.ServiceRequest{Order: orderOf("test"), Service: "solo", Action: api.ActionStop}, nil); err != nil {
		t.Fatal(err)
	}
	if out, err := api.OpFailback.Call(ctx, op, api.MoveRequest{Order: dry, All: true}, nil); err != nil {
		t.Errorf("failback --all with a stopped service: %+v, %v", out, err)
	}
}

func TestARestartWaitsForTheChecks(t *testing.T) {
	tr, _ := newAlone(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(50*time.Second))
	defer cancel()
	ready := filepath.Join(t.TempDir(), "ready")
	tr.apply(ctx, `service "db" {
  nodes = ["a"]
  process "p" {
    start = ["/bin/sh", "-c", "trap 'rm `+ready+`; exit 0' TERM; sleep 0.7; touch `+ready+`; sleep 1000 & wait"]
    ready = "started"
  }
  check "up" {
    exec  = ["/usr/bin/test", "-e", "`+ready+`"]
    every = "200ms"
  }
}
`)
	eventually(t, "db is ready", func() bool { return tr.service("db").State == api.StateActive })
	if _, err := tr.a.operator.Services.Service(ctx, api.ServiceRequest{Order: orderOf("test"), Service: "db", Action: api.ActionRestart}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(ready); err != nil {
		t.Errorf("the restart returned before the service was ready: %v", err)
	}
}
