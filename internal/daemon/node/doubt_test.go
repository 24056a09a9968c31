package node

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/cgroup"
)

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
