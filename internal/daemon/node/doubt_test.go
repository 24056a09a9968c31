package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// doubted reports whether both nodes show db as degraded because of its fence.
func (tr *trio) doubted() bool {
	for _, n := range []*Node{tr.a, tr.b} {
		st, err := n.operator.Status(tr.t.Context(), api.StatusQuery{Local: true})
		if err != nil {
			tr.t.Fatal(err)
		}
		if sv := st.Service("db"); sv == nil || sv.Protection != api.Degraded || st.Cluster.Protection != api.Degraded || !slices.Contains(sv.ProtectionReasons, api.ReasonFenceUnverified) {
			return false
		}
	}
	return true
}

func TestServiceWithDoubtfulFenceIsNotProtected(t *testing.T) {
	tr := newTrio(t)
	tr.protected(t.Context())
	active, standby := tr.a.byName("db"), tr.b.byName("db")
	if !active.IsActive() {
		active, standby = standby, active
	}
	doubt := service.Doubt{Why: "the filter is missing", Remedy: "put it back"}

	active.Needs.SetDoubt("test", doubt)
	eventually(t, "degraded on both nodes", tr.doubted)
	eventually(t, "an alarm with cause and remedy", func() bool {
		a := tr.alarm(alarm.FenceUnverified.Code, "db")
		return strings.Contains(a.Text, doubt.Why) && a.Remedy == doubt.Remedy
	})
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := tr.b.operator.Reporter.Wait(ctx, api.WaitRequest{Service: "db", For: api.WaitProtected}, nil); err == nil {
		t.Error("wait --for protected succeeded")
	}
	if sv := tr.service("db"); sv.State != api.StateActive || sv.StandbyState != "ready" {
		t.Errorf("the doubt disturbed the service: %+v", sv)
	}

	active.Needs.ClearDoubt("test")
	standby.Needs.SetDoubt("test", doubt)
	eventually(t, "the standby is unready", func() bool { return tr.service("db").StandbyState == "down" && tr.doubted() })

	standby.Needs.ClearDoubt("test")
	tr.settled(t.Context())
	eventually(t, "the alarm has ended", func() bool { return tr.alarm(alarm.FenceUnverified.Code, "db").Code == "" })
}

func TestProcessesWithoutCgroupsAreADoubt(t *testing.T) {
	root, err := cgroup.Open(cgroup.Options{Name: "doubt", Processes: true})
	if err != nil {
		t.Fatal(err)
	}
	group, _ := root.Group("db")
	for _, c := range []struct {
		processes []cluster.ProcessSpec
		accepted  string
		doubts    int
	}{{nil, "", 0}, {make([]cluster.ProcessSpec, 1), "", 1}, {make([]cluster.ProcessSpec, 1), "1", 0}} {
		t.Setenv(acceptNoGuard, c.accepted)
		run, err := service.New(service.Config{Spec: cluster.ServiceSpec{Name: "db", Processes: c.processes}, Group: group, Supervisor: struct{ service.Supervisor }{}})
		if err != nil {
			t.Fatal(err)
		}
		defer run.Page.Close()
		lookAtGuard(&hosted{Runner: run})
		if got := run.Needs.Doubts(); len(got) != c.doubts || run.Needs.ForTakeover(1) != "" {
			t.Errorf("%+v: doubts %v, unready because %q", c, got, run.Needs.ForTakeover(1))
		}
	}
}

func TestHookThatStartsAUnitIsADoubtUntilAccepted(t *testing.T) {
	tr := newTrio(t)
	const text = `service "db" {
  nodes = ["a", "b"]
  hook "h" {
    at   = "after-start"
    exec = ["/bin/sh", "-c", "true || systemctl start app"]
    %s
  }
}
`
	tr.applyText(fmt.Sprintf(text, ""))
	eventually(t, "an alarm that names the command", func() bool {
		return strings.Contains(tr.alarm(alarm.FenceUnverified.Code, "db").Text, "systemctl start") && tr.doubted()
	})
	tr.applyText(fmt.Sprintf(text, "allow_unfenced = true"))
	tr.settled(t.Context())
}
