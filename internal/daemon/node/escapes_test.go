package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/tier"
)

// noTracker is the variable that makes the nodes of a test work without eBPF tracing.
const noTracker = "HANODE_TEST_NO_TRACKER"

// escapee is a program that moves itself to a new scope, as pam_systemd does with su.
type escapee struct {
	t       *testing.T
	outside *cgroup.Group
	path    string
}

// newEscapee writes the program. It takes the name of its scope, and a command to run there.
func newEscapee(t *testing.T) *escapee {
	needNamespace(t)
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprintf("outside-%d", os.Getpid())})
	if err != nil || root.Report().Mode == "processes" {
		t.Skip("needs cgroup v2")
	}
	e := &escapee{t: t, path: filepath.Join(t.TempDir(), "escape")}
	e.outside, _ = root.Self()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), tier.Timeout(10*time.Second))
		defer cancel()
		_, _, _ = e.outside.Kill(), e.outside.WaitEmpty(ctx), e.outside.Remove()
		root.Close()
	})
	script := fmt.Sprintf("#!/bin/sh -e\nscope=%s/$HANODE_NODE-$1.scope\nmkdir -p $scope\necho $$ >$scope/cgroup.procs\neval \"$2\"\n", root.Path())
	if err := os.WriteFile(e.path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return e
}

func (e *escapee) runs(node, scope string) bool {
	b, _ := os.ReadFile(filepath.Join(e.outside.Path(), node+"-"+scope+".scope", "cgroup.events"))
	return strings.Contains(string(b), "populated 1")
}

func (tr *trio) applyText(text string) {
	tr.t.Helper()
	if _, err := tr.a.operator.Specs.Apply(tr.t.Context(), api.ApplyRequest{Order: api.Order{Who: "test"}, File: "test.hcl", Text: longLease + text}, nil); err != nil {
		tr.t.Fatal(err)
	}
}

func TestSwitchoverEndsProcessesThatLeftTheirCgroup(t *testing.T) {
	e := newEscapee(t)
	tr := newTrio(t)
	if err := tr.a.whyUntracked(); err != nil {
		t.Skip(err)
	}
	tr.applyText(fmt.Sprintf(`service "db" {
  nodes = ["a", "b"]
  process "p" {
    start = ["/bin/sh", "-c", "%[1]s process 'setsid sleep 1000 &'; exec sleep 1000"]
  }
  hook "h" {
    at   = "after-start"
    exec = ["%[1]s", "hook", "setsid sleep 1000 >/dev/null 2>&1 &"]
  }
}
`, e.path))
	tr.settled(t.Context())
	from, to, node := "a", "b", tr.a
	if tr.service("db").Active == "b" {
		from, to, node = "b", "a", tr.b
	}
	eventually(t, "both scopes under the guard", func() bool {
		node.escapes.mu.Lock()
		defer node.escapes.mu.Unlock()
		return len(node.escapes.guarded) == 2 && len(node.escapes.handled) == 1
	})
	if !e.runs(from, "process") || !e.runs(from, "hook") {
		t.Fatal("a program did not survive in its scope")
	}
	if _, err := tr.a.operator.Services.Switchover(t.Context(), api.MoveRequest{Order: api.Order{Who: "test"}, Service: "db"}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "running on the new node only", func() bool {
		return e.runs(to, "process") && e.runs(to, "hook") && !e.runs(from, "process") && !e.runs(from, "hook")
	})
}

func TestEscapeWithoutTrackerIsADoubt(t *testing.T) {
	e := newEscapee(t)
	t.Setenv(noTracker, "1")
	tr, _ := newAlone(t)
	eventually(t, "a leader", func() bool { return votes(tr.a) == 1 })
	tr.applyText(fmt.Sprintf(`service "db" {
  nodes = ["a"]
  process "p" {
    start = ["%s", "process", "sleep 1000 & wait"]
  }
}
`, e.path))
	eventually(t, "an alarm with the remedy", func() bool {
		a := tr.alarm(alarm.FenceUnverified.Code, "db")
		return strings.Contains(a.Text, "a-process.scope") && strings.Contains(a.Remedy, "user =")
	})
	if _, err := tr.a.operator.Services.Service(t.Context(), api.ServiceRequest{Service: "db", Action: api.ActionStop}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the child has ended too", func() bool { return !e.runs("a", "process") })
}
