package status

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/server"
)

func TestARestartedDaemonDoesNotShowAPastHolderAsActive(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		r.Restart()
		c := r.Detail("db")
		return "active:" + ServiceStatus(c, c.View(), c.State().ServiceByName("db")).Active + "$"
	})
	when("a node that still serves", func(r *rig) { r.Grant("db", "b") }, "active:b$")
	when("a node that has given it up", func(r *rig) {
		r.Grant("db", "b")
		r.SetReport("db", "b", func(report *decide.Report) { report.Serving, report.Epoch = false, 99 })
	}, "active:$")
}

func TestARestartedDaemonShowsNoReplicaAsInSync(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		st, err := r.reporter.Status(r.t.Context(), api.StatusQuery{Local: true})
		if err != nil {
			return err.Error()
		}
		d, _ := DataOf(r.Snapshot(), "db")
		return fmt.Sprint(st.Service("db").InSync, d.ShownInSync(), " ", CopyOf(&d, new(server.Status), "a").State)
	})
	when("admitted", nil, "[a b] [a b] all")
	when("not admitted", (*rig).Restart, "[] [] unknown")
}

// The grant has only just been replayed, so the node does not count as idle yet.
func TestARestartedDaemonDoesNotShowItsPreviousRunAsActive(t *testing.T) {
	daemontest.Cases(t, newRig, func(r *rig) string {
		st := snapshot.CopyState(r.State())
		self := st.MemberByName("a")
		core := decide.New(decide.Config{ID: self.ID, Role: self.Role, Inc: 2}, r.Now(), st)
		core.Restore(r.Now(), st)
		c := snapshot.TakeDetail(core, st, r.Now(), time.Now(), func(string) bool { return true })
		return "active:" + ServiceStatus(c, c.View(), st.ServiceByName("db")).Active + "$"
	})("during the replay", nil, "active:$")
}

func TestARestartedDaemonShowsOnlyWhatHeartbeatsConfirm(t *testing.T) {
	when := daemontest.Cases(t, newSiteRig, func(r *rig) string {
		r.Restart()
		return r.showDB() + " reports:" + show(r.reporter.ServingHere())
	})
	unknown := []string{"State:starting", "Protection:unknown IfActiveFails:unknown", "!Epoch:", "!PinnedTo:", "!Operator:", "!Site:", "!Remedy:", "Provisional:true", "reports:[]"}
	pin := func(r *rig) { r.loseActive(); r.edit(func(s *state.Service) { s.Lock.Sticky = true }) }
	when("a past tenure", nil, unknown...)
	when("a past pin", pin, unknown...)
	when("a past stop", func(r *rig) { r.desire("stop") }, unknown...)
	when("a past site move", (*rig).away, unknown...)
	when("a node that still serves", func(r *rig) { r.Grant("db", "b") }, "State:active", "Active:b", "Protection:unknown")
	when("no leader", func(r *rig) { r.SetLeader("") }, "Protection:down")
	when("no quorum", func(r *rig) { pin(r); r.Down("w") }, "DOWN here: no quorum", "It may be running on b", "Epoch:", "!PinnedTo:",
		"Recover:{Command:[hanode recover --keep a")
}

func TestADaemonThatRestartedWithoutAQuorumShowsItsRemedy(t *testing.T) {
	daemontest.Cases(t, newRig, (*rig).showDB)("alone", func(r *rig) { r.spec(); r.Restart(); r.Down("b", "w") }, "Remedy:{Command:[hanode recover --keep a")
}

func TestADaemonThatIsStillConnectingDoesNotCallAServiceDown(t *testing.T) {
	for name, run := range map[string]cluster.Incarnation{"admitted": 1, "not admitted": 2} {
		daemontest.Cases(t, newRig, func(r *rig) string {
			r.Grant("db", "b")
			st := snapshot.CopyState(r.State())
			self := st.MemberByName("a")
			core := decide.New(decide.Config{ID: self.ID, Role: self.Role, Inc: run, Boot: cluster.BootID{1}}, r.Now(), st)
			core.Restore(r.Now(), st)
			in := inputs{cluster: snapshot.TakeDetail(core, st, r.Now(), time.Now(), func(string) bool { return true })}
			out, _ := in.compose()
			out.Services[0].Nodes = []string{"a"} // an unreachable node would also make its clients unknown
			return fmt.Sprint(show(out), " joined:", core.Joined(), " unknown:", incident.ClientsOf(out, &out.Services[0]) == api.ClientsUnknown)
		})(name, nil, fmt.Sprint("joined:", run == 1), "unknown:true", "Protection:unknown", "!Protection:down", "!failed")
	}
}
