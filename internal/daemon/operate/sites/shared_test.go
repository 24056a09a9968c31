package sites

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func TestLosslessMovesMayWaitForEachOtherAndAddUpToNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started sync.WaitGroup
		started.Add(cluster.MaxServices)
		sum, err := eachShared(make([]snapshot.Shared, cluster.MaxServices), nil, func(*snapshot.Shared, api.Progress) (*api.Outcome, error) {
			started.Done()
			started.Wait()
			return &api.Outcome{Lost: &api.NoReplicaAffected}, nil
		})
		if err != nil || !sum.Lost.None() {
			t.Errorf("%+v, %v", sum, err)
		}
	})
}
