package node

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

// lingeringAgent reports its resource as active once for each file in $OCF_ROOT/active.
const lingeringAgent = `#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="lun"><actions><action name="start"/><action name="stop"/><action name="monitor"/></actions></resource-agent>' ;;
monitor)
	for f in "$OCF_ROOT"/active/*; do rm "$f" 2>/dev/null && exit 0; done
	exit 7 ;;
esac
`

const withSharedResource = longLease + `
fence_device "pdu" {
  agent = "/bin/true"
  nodes = ["a", "b"]
  plugs = ["1", "2"]
}

service "db" {
  nodes = ["a", "b"]
  fence = "required"
  process "lun" { ocf = "local:lun" }
}
`

func TestASharedResourceIsNotAcquiredWhileAnotherNodeReportsItActive(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root := t.TempDir()
	t.Setenv("OCF_ROOT", root)
	write := func(name, text string) {
		must(os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		must(os.WriteFile(filepath.Join(root, name), []byte(text), 0o755))
	}
	write("resource.d/local/lun", lingeringAgent)
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()

	// Both nodes share the agent's files, so the service is stopped before it gets the resource.
	tr.protected(ctx)
	_, err := tr.a.operator.Services.Service(ctx, api.ServiceRequest{Service: "db", Action: api.ActionStop}, nil)
	must(err)
	_, err = tr.a.operator.Specs.Apply(ctx, api.ApplyRequest{Text: withSharedResource}, nil)
	must(err)
	for _, n := range []*Node{tr.a, tr.b} {
		eventually(t, "both nodes have the spec", func() bool {
			return len(n.m.Snapshot().State().Compiled().Service("db").PersistentProcesses()) > 0
		})
	}

	for _, name := range []string{"1", "2", "3", "4"} { // the periodic probe of each node may use one
		write("active/"+name, "")
	}
	defer tr.a.ledger.Release("db")
	must(tr.a.ledger.Acquire(ctx, tr.a.m.Snapshot().State().Compiled().Service("db"), tr.a.ocfGroup()))
	if left, err := os.ReadDir(filepath.Join(root, "active")); err != nil || len(left) > 0 {
		t.Errorf("a acquired the resource while it was active on b: %v, %v", left, err)
	}
}
