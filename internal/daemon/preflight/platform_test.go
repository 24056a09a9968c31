package preflight

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
)

func TestApplyRefusesANewVolumeOnANodeWithoutFUSE(t *testing.T) {
	nstest.HideDevices(t)
	on := func(nodes ...string) *cluster.Spec {
		return &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: nodes, Volumes: []cluster.VolumeSpec{{Name: "data"}}}}}
	}
	for _, c := range []struct {
		name               string
		now, next          *cluster.Spec
		problems, warnings int
	}{
		{"a new service", nil, on("a"), 1, 0},
		{"a new node of a service", on("b"), on("a", "b"), 1, 0},
		{"a service that is in force", on("a"), on("a"), 0, 1},
		{"a service of other nodes", nil, on("b"), 0, 0},
	} {
		problems, all := platformGaps(t.Context(), c.next, c.now, "a", "")
		warnings := 0
		for _, w := range all {
			warnings += strings.Count(w.What, "/dev/fuse")
		}
		if len(problems) != c.problems || warnings != c.warnings {
			t.Errorf("%s: problems %v, warnings %v", c.name, problems, all)
		}
	}
}

func TestApplyWarnsOfProcessesOnANodeWithoutCgroups(t *testing.T) {
	next := &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a"}, Processes: []cluster.ProcessSpec{{Name: "main"}}}}}
	problems, warnings := platformGaps(t.Context(), next, nil, "a", "no cgroup can be used")
	if len(problems) != 0 || len(warnings) != 1 || warnings[0].Where != `process "main"` || !strings.Contains(warnings[0].What, "never shown as protected") {
		t.Errorf("problems %v, warnings %v", problems, warnings)
	}
}
