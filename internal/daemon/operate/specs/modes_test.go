package specs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

func TestApplySaysThatANewModeIsNotInEffectYet(t *testing.T) {
	with := func(mode string) *cluster.Spec {
		return &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Volumes: []cluster.VolumeSpec{{Name: "data", Mode: mode}}}}}
	}
	if got := fmt.Sprint(pendingModes(spec.Diff(with("async"), with("sync")))); !strings.Contains(got, `volume "data" of db keeps the mode "async"`) {
		t.Errorf("the notes are %s", got)
	}
}
