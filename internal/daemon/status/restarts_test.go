package status

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
)

func TestWaitIncludesTheRestartForASpecChange(t *testing.T) {
	inUse := func(change func(*cluster.ServiceSpec)) func(*rig) {
		return func(r *rig) {
			old := *r.State().Compiled().Service("db")
			change(&old)
			r.here = &localService{report: local.Report{Spec: &old}}
		}
	}
	onB := func(behind uint64, state string, pending bool) func(*rig) {
		return func(r *rig) {
			r.Grant("db", "b")
			r.answer(api.Status{Cluster: api.Cluster{SpecVersion: r.State().Spec.N - behind},
				Services: []api.Service{{Name: "db", State: state, RestartPending: pending}}})
		}
	}
	const waits = "error(timeout) db is not running with the current spec on "
	for _, goal := range []string{api.WaitActive, api.WaitProtected} {
		when := daemontest.Cases(t, newRig, waitFor("db", goal))
		when("other process", inUse(func(s *cluster.ServiceSpec) { s.Processes = []cluster.ProcessSpec{{Name: "old"}} }), waits+"a")
		when("other priority", inUse(func(s *cluster.ServiceSpec) { s.Priority++ }), "db is "+goal+" on a")
		when("b has an older spec", onB(1, api.StateActive, false), waits+"b")
		when("b is about to restart it", onB(0, api.StateActive, true), waits+"b")
		when("b is starting it", onB(0, api.StateStarting, false), waits+"b")
		when("b has restarted it", onB(0, api.StateActive, false), "db is "+goal+" on b")
	}
}
