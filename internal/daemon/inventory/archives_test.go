package inventory

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAnArchiveMayLeaveIfAnotherOneCoversIt(t *testing.T) {
	period := func(from, until int64, marks ...api.RestorePoint) api.Archive {
		return api.Archive{Earliest: api.At(time.Unix(from, 0)), Latest: api.At(time.Unix(until, 0)), Bookmarks: marks}
	}
	unknown := api.Archive{State: api.ArchiveUnknown}
	damaged := period(100, 900)
	damaged.Damage = "bad block"
	for name, c := range map[string]struct {
		leaves, stays api.Archive
		want          string
	}{
		"same period":      {period(100, 900), period(105, 895), api.RiskNothing},
		"shorter history":  {period(100, 900), period(500, 900), api.RiskLost},
		"paused":           {period(100, 900), period(100, 500), api.RiskLost},
		"bookmark":         {period(100, 900, api.RestorePoint{}), period(100, 900), api.RiskLost},
		"other is unknown": {period(100, 900), unknown, api.RiskLost},
		"failed node":      {unknown, period(100, 900), api.RiskUnknown},
		"both are unknown": {unknown, unknown, api.RiskUnknown},
		"other is damaged": {period(100, 900), damaged, api.RiskLost},
		"failed, damaged":  {unknown, damaged, api.RiskUnknown},
		"empty":            {api.Archive{}, unknown, api.RiskNothing},
	} {
		var g Guard
		c.leaves.Node = "b"
		g.AssessArchives(&api.Archives{Service: "db", KeepMs: 1, Nodes: []api.Archive{c.stays, c.leaves}}, "b")
		if err := g.Check(api.Order{}); name == "failed node" && err != nil {
			t.Errorf("a failed node cannot be replaced: %v", err)
		}
		if got := RiskOf(g.Answers...); got.Verdict != c.want {
			t.Errorf("%s: %+v, want %s", name, got, c.want)
		}
	}
}
