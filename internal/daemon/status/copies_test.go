package status

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/server"
)

func TestADivergentSetIsLabeledByItsOwnRecord(t *testing.T) {
	d := &Data{Spec: cluster.ServiceSpec{Volumes: []cluster.VolumeSpec{{Mode: "sync"}}}}
	for excludes, want := range map[replication.Guarantee][2]bool{
		replication.NoGuarantee:     {true, false},
		replication.AllSynced:       {true, true},
		replication.AllAcknowledged: {false, false},
	} {
		if got := setAside(d, []server.Aside{{Excludes: excludes}})[0]; [2]bool{got.Acknowledged, got.NeverSynced} != want {
			t.Errorf("guarantee %d: %+v", excludes, got)
		}
	}
}

func TestADistrustedReplicaIsNotShownAsInSync(t *testing.T) {
	own := CopyOf(&Data{Self: "a", Active: "a", InSync: []string{"a"}}, &server.Status{Distrusted: "changed"}, "a")
	other := CopyOf(&Data{Self: "b", Active: "a", InSync: []string{"a"}, Doubted: []string{"a"}}, new(server.Status), "a")
	if own.State != "unknown" || own.Why == "" || other.State != "unknown" {
		t.Errorf("a shows %+v, and b shows %+v", own, other)
	}
}
