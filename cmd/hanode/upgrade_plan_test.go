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

func TestAnUpgradeMovesADatabaseOnceAndPlansEveryMove(t *testing.T) {
	st := &api.Status{Services: []api.Service{{Name: "db", Active: "a", Standby: "b", Replication: new(api.Replication)}, {Name: "readers", Active: "b", Standby: "a"}}}
	r := rollout{b: apitest.New(), version: "2"}
	for _, name := range api.UpgradeOrder([]api.UpgradeMember{{Name: "w", Role: "witness"}, {Name: "a"}, {Name: "b"}}, r.version, workloads(st)) {
		r.steps = append(r.steps, &upgrading{name: name})
	}
	p := r.planned(t.Context(), st)
	var got []string
	for _, s := range p.Steps {
		got = append(got, s.Who[0]+": "+strings.Split(s.Text, ",")[0])
	}
	if want := "b: move readers to a; b: install; a: move db to b; a: move readers to b; a: install; w: install"; strings.Join(got, "; ") != want || len(p.Forecasts) != 3 {
		t.Errorf("the plan has %d forecasts, and the steps %q", len(p.Forecasts), got)
	}
}

func TestAnUpgradePlanDoesNotGuessTheNextStandbyAmongThreeNodes(t *testing.T) {
	st := &api.Status{Services: []api.Service{{Name: "web", Nodes: []string{"a", "b", "c"}, Active: "c", Standby: "a"}}}
	r := rollout{b: apitest.New(), version: "2", steps: []*upgrading{{name: "c"}, {name: "a"}, {name: "b"}}}
	if steps := r.planned(t.Context(), st).Steps; len(steps) != 5 || steps[0].Text != "move web to a" || !strings.HasPrefix(steps[2].Text, "move web to another node") {
		t.Errorf("the steps are %+v", steps)
	}
}
