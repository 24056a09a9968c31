package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestAReplicaThatCannotBeOpenedIsNotShownAsInSync(t *testing.T) {
	var out strings.Builder
	node := api.VolumeNode{Node: "a", State: "all", Why: "input/output error"}
	Volume(&out, &api.VolumeAnswer{Service: "db", InSync: []string{"a"}, Nodes: []api.VolumeNode{node}}, Options{})
	if text := out.String(); !strings.Contains(text, "a  -  replica: unavailable\n") || !strings.Contains(text, node.Why) {
		t.Error(text)
	}
}
