package specs

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/loss"
)

type oldArchive struct{}

func (oldArchive) Archives(context.Context, string) (*api.Archives, error) {
	return &api.Archives{Nodes: []api.Archive{{Node: "a", State: "recording", Earliest: api.At(time.Unix(1, 0))}}}, nil
}

func TestOnlyAShorterRetentionPutsRestorePointsAtRisk(t *testing.T) {
	keeping := func(keep time.Duration) *cluster.Spec {
		return &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a"},
			Volumes: []cluster.VolumeSpec{{Name: "data", Path: "/srv/db"}}, Rewind: &cluster.RewindSpec{Keep: keep}}}}
	}
	b := &Handlers{Deps: Deps{Points: oldArchive{}}}
	for keep, want := range map[time.Duration]int{time.Hour: 1, 2 * time.Hour: 0, 3 * time.Hour: 0} {
		got := b.restorePointsAtRisk(t.Context(), keeping(2*time.Hour), keeping(keep), nil)
		if len(got) != want || want > 0 && (got[0].Service != "db" || got[0].Verdict != loss.Lost) {
			t.Errorf("from 2h to %v: got %+v, want %d services with lost restore points", keep, got, want)
		}
	}
}
