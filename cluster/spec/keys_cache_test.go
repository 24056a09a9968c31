package spec

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// settleCache removes the cache from a generated volume that cannot have one.
func settleCache(sv *cluster.ServiceSpec, v *cluster.VolumeSpec) {
	if v.Mode == "sync" || v.Image() || sv.Hot() || len(sv.Memories) > 0 {
		v.Cache = ""
	}
}

func TestCacheAndLayoutNeedAFeatureLevelUnlessTheyAreTheDefaults(t *testing.T) {
	with := func(keys string) *cluster.Spec {
		return mustParse(t, fmt.Sprintf("service \"db\" {\nnodes = [\"a\", \"b\"]\nvolume \"data\" {\npath = \"/srv/data\"\nmode = \"sync-on-fsync\"\n%s\n}\n}\n", keys))
	}
	if explicit := with("cache = \"none\"\nlayout = \"files\""); !reflect.DeepEqual(explicit, with("")) || explicit.NeedsLevel(cluster.LevelSites) != nil {
		t.Errorf("explicit defaults change the compiled spec: %+v", explicit.Services[0].Volumes)
	}
	for _, keys := range []string{`cache = "writeback"`, "layout = \"image\"\nsize = \"1GiB\""} {
		if s := with(keys); len(s.NeedsLevel(cluster.LevelSites)) != 1 || s.NeedsLevel(cluster.LevelMachines) != nil {
			t.Errorf("%s: %v", keys, s.NeedsLevel(cluster.LevelSites))
		}
	}
}
