package spec

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// settleLayout removes the image layout from a generated volume that cannot have it.
func settleLayout(sv *cluster.ServiceSpec, v *cluster.VolumeSpec) {
	if v.Mode == "sync" || sv.Hot() || len(sv.Memories) > 0 || sv.Rewind != nil || len(sv.Backups) > 0 || sv.Drill != nil {
		v.Layout, v.Size = "", 0
	}
}

func TestOnlyTheImageLayoutNeedsAFeatureLevel(t *testing.T) {
	with := func(keys string) *cluster.Spec {
		return mustParse(t, fmt.Sprintf("service \"db\" {\nnodes = [\"a\", \"b\"]\nvolume \"data\" {\npath = \"/srv/data\"\nmode = \"sync-on-fsync\"\n%s\n}\n}\n", keys))
	}
	if explicit := with(`layout = "files"`); !reflect.DeepEqual(explicit, with("")) || NeedsLevel(explicit, cluster.LevelSites) != nil {
		t.Errorf("the explicit default changes the compiled spec: %+v", explicit.Services[0].Volumes)
	}
	if s := with("layout = \"image\"\nsize = \"1GiB\""); len(NeedsLevel(s, cluster.LevelSites)) != 2 || NeedsLevel(s, cluster.LevelMachines) != nil {
		t.Errorf("the image layout needs %v", NeedsLevel(s, cluster.LevelSites))
	}
}
