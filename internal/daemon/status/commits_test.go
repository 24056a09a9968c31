package status

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

func TestTheForecastOfADatabaseNamesWhatAFailoverCosts(t *testing.T) {
	for _, c := range []struct {
		mode    string
		inSync  []string
		outlook api.Outlook
		want    string
	}{
		{"sync", []string{"a", "b"}, api.OutlookFailover, ""},
		{"strict", []string{"a", "b"}, api.OutlookFailover, ", reads only"},
		{"strict", []string{"a", "b"}, api.OutlookManual, ", reads only"},
		{"strict", []string{"a", "b", "c"}, api.OutlookFailover, ""},
		{"strict", []string{"a"}, api.OutlookDown, ""},
		{"async", []string{"a", "b"}, api.OutlookFailover, ", may lose 8 s"},
	} {
		v := &api.Service{Active: "a", InSync: c.inSync, Outlook: c.outlook, Replication: &api.Replication{Mode: c.mode}}
		addFailoverCost(v, &cluster.ServiceSpec{Replication: &cluster.ReplicationSpec{Mode: c.mode, MaxLag: 5 * time.Second}})
		if v.IfActiveFails != c.want {
			t.Errorf("%+v: got %q", c, v.IfActiveFails)
		}
	}
}

func TestCommitsAreBlockedWithoutAQuorumOnceNoStandbyResponds(t *testing.T) {
	late := &api.DatabaseLag{Bytes: 840, Ms: api.Ms(6 * time.Second)}
	for _, c := range []struct {
		mode         string
		lag          *api.DatabaseLag
		quorum, want bool
	}{
		{"strict", late, false, true},
		{"strict", nil, false, true},
		{"strict", &api.DatabaseLag{}, false, false},
		{"strict", late, true, false},
		{"sync", late, false, false},
	} {
		v := &api.Service{Active: "a", Replication: &api.Replication{Replicas: []api.DatabaseReplica{{Member: "a", State: api.DatabasePrimary}, {Member: "b", Lag: c.lag}}}}
		if addWaitingCommits(v, &cluster.ServiceSpec{Replication: &cluster.ReplicationSpec{Mode: c.mode}}, c.quorum); v.Replication.Blocked != c.want {
			t.Errorf("%+v: blocked is %v", c, v.Replication.Blocked)
		}
	}
}
