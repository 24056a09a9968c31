package main

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

func TestAnUpgradeFromAVersionWithoutTrackingWarnsOfLoginSessions(t *testing.T) {
	for level, want := range map[uint64]bool{cluster.LevelSites: true, cluster.LevelMachines: false} {
		r := rollout{version: "2", steps: []*upgrading{{name: "a"}}}
		st := &api.Status{Cluster: api.Cluster{FeatureLevel: level}, Services: []api.Service{{Name: "erp", Active: "a", Standby: "b"}}}
		if warnings := strings.Join(r.planned(st).Warnings, "\n"); strings.Contains(warnings, "su -") != want {
			t.Errorf("feature level %d: warnings %q", level, warnings)
		}
	}
}
