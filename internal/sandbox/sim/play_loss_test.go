package sim

import (
	"strings"
	"testing"
)

func TestPlayStatesTheLossOfAProgramThatReplicatesItself(t *testing.T) {
	text := strings.Replace(serviceBlock("redis", ""), "start =", "standby = \"hot\"\npromote = [\"/bin/true\"]\nstart =", 1)
	out := mustPlay(t, newStandIn(t, "a b w", "b", text).input(), "a dies", 1)
	if o := out.Services[0].Outcomes[0]; !strings.Contains(o.DataLoss, "unknown, because hanode does not replicate") {
		t.Errorf("%+v", o)
	}
}
