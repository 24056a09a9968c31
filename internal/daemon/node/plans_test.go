package node

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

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
