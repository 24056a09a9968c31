package main

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestAnUpgradeFromAVersionWithoutTrackingWarnsOfLoginSessions(t *testing.T) {
	for level, want := range map[uint64]bool{cluster.LevelSites: true, cluster.LevelMachines: false} {
		r := rollout{b: apitest.New(), version: "2", steps: []*upgrading{{name: "a"}}}
		st := &api.Status{Cluster: api.Cluster{FeatureLevel: level}, Services: []api.Service{{Name: "erp", Active: "a", Standby: "b"}}}
		if warnings := strings.Join(r.planned(t.Context(), st).Warnings, "\n"); strings.Contains(warnings, "su -") != want {
			t.Errorf("feature level %d: warnings %q", level, warnings)
		}
		if p := r.planned(t.Context(), st); p.OutageMs != api.NotKnown || len(p.Forecasts) != 1 {
			t.Errorf("the daemon has no forecast, and the plan has %+v", p)
		}
	}
}
