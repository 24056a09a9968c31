package service

import (
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/unit"
)

// rigUnits are processes that systemd runs. The rig's lock guards the fields.
type rigUnits struct {
	rigProcesses
	fault                unit.Fault
	interrupted, excused bool
}

func (u *rigUnits) UnitFaults() (faults map[string]unit.Fault) {
	u.r.locked(func() { faults = map[string]unit.Fault{"one": u.fault, "two": u.fault} })
	return faults
}

func (u *rigUnits) Excuses(cluster.Instant) (excused bool) {
	u.r.locked(func() { excused = u.excused })
	return excused
}

func (u *rigUnits) Processes() []supervise.ProcessState {
	all := u.rigProcesses.Processes()
	u.r.locked(func() { all[0].Interrupted = u.interrupted })
	return all
}

func withUnits(t *testing.T, fault unit.Fault, test func(*rig, *rigUnits)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "check")
		u := &rigUnits{rigProcesses: rigProcesses{r}, fault: fault}
		r.config.Supervisor = u
		r.start()
		test(r, u)
	})
}

func TestAStandbyWithAnUnfencedUnitIsNotReady(t *testing.T) {
	withUnits(t, unit.Fault{Why: "wrong slice", Remedy: "reload"}, func(r *rig, u *rigUnits) {
		r.wantHealth("failed")
		if why, remedy := JoinDoubts(r.Needs.Doubts()); why != "wrong slice; wrong slice" || remedy != "reload" {
			r.t.Errorf("the reason is %q, and the remedy %q", why, remedy)
		}
		r.locked(func() { u.fault = unit.Fault{} })
		r.Tend(r.w.Now())
		r.wantHealth("ready")
	})
}

func TestARestartBySystemdMakesTheServiceUnreadyWithoutFailingIt(t *testing.T) {
	withUnits(t, unit.Fault{}, func(r *rig, u *rigUnits) {
		r.serve()
		for _, want := range []string{"unready", "ready"} {
			r.locked(func() { u.interrupted = want == "unready" })
			r.Tend(r.w.Now())
			r.wantHealth(want)
		}
		for _, want := range []string{"unready", "failed failover"} {
			r.locked(func() { u.excused = want == "unready" })
			r.onCheck(agent.Status{Name: "c", State: agent.StateFailed, LastOK: 1})
			r.wantHealth(want)
		}
	})
}
