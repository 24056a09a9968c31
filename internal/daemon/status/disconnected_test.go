package status

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/replication/server"
)

func TestAStandbyIsNotBlamedForADisconnectedActiveNode(t *testing.T) {
	when := daemontest.Cases(t, newSiteRig, func(r *rig) string {
		r.edit(func(s *state.Service) { s.Lock.InSync = cluster.SetOf(1) })
		r.here = &localService{copies: localCopies{status: server.Status{Role: "active"}}}
		return r.showDB()
	})
	when("this service", func(r *rig) { r.raise(alarm.Disconnected.Code, "db", "") }, "Member:b State:away", "operator disconnected a")
	when("another service", func(r *rig) { r.raise(alarm.Disconnected.Code, "web", "") }, "Member:b State:away", "!operator disconnected")
}
