package replication

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAMarkCarriesItsWholeTurn(t *testing.T) {
	turn := Turn{Epoch: 2, Gen: 3, First: 4, ID: 5, NewVolumes: "logs wal",
		Promise: Promise{Replicated: AllSynced, SyncVolumes: 6, Inherited: AllAcknowledged, Altered: true}}
	record, err := AppendRecord(nil, cluster.Position{Epoch: 2, Gen: 3, Seq: 4}, turn.Mark())
	if got := History(nil).AddRecords(record); err != nil || !slices.Equal(got, History{turn}) {
		t.Errorf("got %+v, %v", got, err)
	}
}
