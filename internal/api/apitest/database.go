package apitest

import "github.com/hanode/hanode/internal/api"

// WithDatabase changes the service db of Healthy into a database in mode strict, whose standby is 4 KiB behind.
func WithDatabase(s *api.Status) {
	v := s.Service("db")
	v.Volumes, v.LagBytes = nil, 4096
	v.Replication = &api.Replication{Engine: "postgres", Mode: "strict", Replicas: []api.DatabaseReplica{
		{Member: "a", State: api.DatabasePrimary, Position: "0/3001000"},
		{Member: "b", State: api.DatabaseStreaming, Position: "0/3000000", Lag: &api.DatabaseLag{Bytes: 4096}},
	}}
}

// WithBlockedCommits is WithDatabase after the standby has left the in-sync set.
func WithBlockedCommits(s *api.Status) {
	WithDatabase(s)
	v := s.Service("db")
	v.Protection, v.InSync, v.StandbyState, v.Replication.Blocked = api.Degraded, []string{"a"}, "behind", true
	v.SetOutlook(api.OutlookDown, api.DownUntil("a"))
	s.Cluster.Protection = api.Degraded
}
