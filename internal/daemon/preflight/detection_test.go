package preflight

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestFastDetectionWithoutASuitableCheckIsAWarning(t *testing.T) {
	with := func(detection, check string) *cluster.Spec {
		return &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "web", Nodes: []string{"a", "b"}, Detection: detection,
			Processes: []cluster.ProcessSpec{{Name: "nginx"}}, Checks: []cluster.CheckSpec{{Kind: check}}}}}
	}
	for _, c := range []struct {
		name      string
		next, now *cluster.Spec
		node      string
		want      int
	}{
		{"a new service", with("fast", "tcp"), &cluster.Spec{}, "a", 1},
		{"the last suitable check is removed", with("fast", "tcp"), with("fast", "http"), "a", 1},
		{"a suitable check", with("fast", "http"), &cluster.Spec{}, "a", 0},
		{"normal detection", with("", "tcp"), &cluster.Spec{}, "a", 0},
		{"already applied", with("fast", "tcp"), with("fast", "tcp"), "a", 0},
		{"the second node", with("fast", "tcp"), &cluster.Spec{}, "b", 0},
	} {
		if got := undetectedHangs(c.next, c.now, c.node); len(got) != c.want {
			t.Errorf("%s: %v, want %d warnings", c.name, got, c.want)
		}
	}
}
