package jobs

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestWhichNodeActsOnAJob(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	on := func(node string, age time.Duration) *state.JobRun {
		return &state.JobRun{ID: "1", Node: node, Started: now.Add(-age).UnixMilli()}
	}
	for name, c := range map[string]struct {
		change func(*view)
		want   action
	}{
		"a standby":                   {func(*view) {}, claim},
		"not due":                     {func(v *view) { v.Due = now.Add(time.Second) }, wait},
		"not listed":                  {func(v *view) { v.Nodes = []string{"a"} }, wait},
		"drained":                     {func(v *view) { v.drained = true }, wait},
		"the active node":             {func(v *view) { v.active = true }, wait},
		"the active node, later":      {func(v *view) { v.active, v.Due = true, now.Add(-activeWaits) }, claim},
		"running elsewhere":           {func(v *view) { v.Record.Running = on("a", time.Minute) }, wait},
		"its node is gone":            {func(v *view) { v.Record.Running, v.runnerGone = on("a", time.Minute), true }, settle},
		"long past its timeout":       {func(v *view) { v.Record.Running = on("a", 2*time.Hour) }, settle},
		"left by this node's restart": {func(v *view) { v.Record.Running = on("b", time.Minute) }, settle},
		"running here":                {func(v *view) { v.Record.Running, v.local = on("b", time.Minute), "1" }, wait},
		"its claim was replaced":      {func(v *view) { v.Record.Running, v.local = on("a", time.Minute), "2" }, abandon},
	} {
		v := view{self: "b"}
		v.Nodes, v.Due, v.Every, v.Timeout = []string{"a", "b"}, now, 24*time.Hour, time.Hour
		if c.change(&v); v.next(now) != c.want {
			t.Errorf("%s: action %d, want %d", name, v.next(now), c.want)
		}
	}
}

func TestANodeKeepsTheNewestReports(t *testing.T) {
	s, key := store{t.TempDir()}, Key{Service: "db", Kind: cluster.JobDrill}
	for i := range cluster.MaxJobReports + 2 {
		r := &api.JobReport{Service: "db", Kind: api.JobDrill, JobRun: api.JobRun{ID: fmt.Sprintf("%04d", i), Result: api.JobRunning}}
		if err := s.write(key, r); err != nil {
			t.Fatal(err)
		}
	}
	s.markInterrupted("restarted")
	all := s.list(api.JobQuery{Service: "db", Limit: 1000})
	if len(all) != cluster.MaxJobReports || all[0].Result != api.JobInterrupted || all[len(all)-1].ID != "0002" {
		t.Errorf("%d reports, the newest %+v", len(all), all[0])
	}
}
