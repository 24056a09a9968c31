package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestReconcileRetriesAServiceThatCannotBeSetUp(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		r.serveDB("")
		r.fail("gate.SetVIPs")
		_, err := n.operator.Specs.Apply(api.WithoutWaitForReady(n.ctx), api.ApplyRequest{Text: longLease + dbWith(vipBlock)}, nil) // no rollback
		r.must(err)
		synctest.Wait()
		r.wantAlarm(alarm.Spec, "service db: gate.SetVIPs has failed")
		r.contains(running{n}.Unmade("db"), "gate.SetVIPs has failed")
		r.equal("the service exists", running{n}.Service("db") != nil, false)
		r.equal("the service counts as active", r.status().Service("db").State == api.StateActive, false)

		r.took("service.New")
		running{n}.Retry()
		synctest.Wait()
		r.equal("attempts on request", r.took("service.New"), 1)
		r.fail()
		pass(applyAgain)
		r.wantNoAlarm(alarm.Spec)
		r.equal("the setup error", running{n}.Unmade("db"), "")
		r.equal("the service exists", running{n}.Service("db") != nil, true)
	})
}

func TestReconcileReportsEachFailureOfTheMachine(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		want := []wanted{{no: 1, spec: cluster.ServiceSpec{Name: "db", Volumes: []cluster.VolumeSpec{{Name: "data"}}}}}
		for _, cgroupName := range []string{"db", "db.volumes"} {
			obstacle := filepath.Join(n.root.Path(), cgroupName)
			r.write(obstacle, "")
			r.contains(n.apply(n.ctx, want), "service db: ", obstacle)
			r.must(os.Remove(obstacle))
		}
		r.equal("supervisors that were discarded", r.took("processes.Run"), 1)
		r.fail("service.New", "vips.SetKnown")
		r.contains(n.apply(n.ctx, want), "service.New has failed", "cannot register the virtual IPs")
		r.equal("services", n.list(), "[]")
		r.equal("removals of stale addresses", r.took("gate.ForgetStrangers"), 3)

		r.fail("processes.Run")
		sv := cluster.ServiceSpec{Name: "web", Processes: []cluster.ProcessSpec{{Name: "p", Start: []string{"/bin/true"}}}}
		r.host(sv)
		r.wantAlarm(alarm.Processes, "processes.Run has failed")
		sv.Processes = []cluster.ProcessSpec{{Name: "p", Start: []string{"/bin/true", "again"}}}
		r.contains(n.apply(n.ctx, []wanted{{no: 1, spec: sv}}), "not accepting operations")
		r.must(n.apply(n.ctx, nil))
		r.wantNoAlarm(alarm.Processes)
	})
}

const stopHook = "hook \"h\" {\n at = \"after-stop\"\n exec = [\"/bin/true\", \"after-stop\"]\n}\n"

func TestReconcileRecreatesAServiceOnlyWhenItMustAndKeepsItsLease(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		first := r.serveDB(stopHook)
		if s := r.serveDB(stopHook + `failover = "manual"`); s != first || s.Spec().Failover != "manual" {
			r.Error("a change of policy was not applied in place")
		}
		if here, some := n.servedHere(); some || len(here) != 0 {
			r.Errorf("connections are tracked without addresses: %+v, %v", here, some)
		}

		r.applySpec(dbWith(stopHook + vipBlock))
		second := n.byName("db")
		if second == first || first.IsActive() || !second.IsActive() || second.Epoch() != first.Epoch() {
			r.Fatal("the service with a new address was not resumed at once in the same epoch")
		}
		r.equal("graceful stops", r.took("exec after-stop"), 1)
		r.equal("still being recreated", running{n}.BeingMade("db"), false)
		_, err := first.Page.File().Stat()
		r.equal("the old deadline page is open", err == nil, false)
		r.until("connections are tracked", func() bool { here, some := n.servedHere(); return some && len(here) == 1 })

		r.applySpec("", "db")
		r.until("db is gone", func() bool { return n.byName("db") == nil && !exists(second.Group.Path()) })
		r.equal("services that remain to be stopped", len(n.stopping), 0)
	})
}

func TestReconcileRemovesWhatBelongsToTheDataOfADeletedService(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		places := disks.MemoryPlaces
		disks.MemoryPlaces = []string{n.root.Path()}
		defer func() { disks.MemoryPlaces = places }()
		image := filepath.Join(n.root.Path(), "hanode-"+n.dir.Identity.NodeID[:8], "db", "image")
		r.write(image, "")
		s := r.host(cluster.ServiceSpec{Name: "db", Memories: []cluster.MemorySpec{{Name: "heap", Size: 4096}}})
		r.contains(n.environmentOf(s.Spec()), data.MemorySocket(n.dir, "db"))
		r.equal("it has replicas", s.Copies() != nil, true)
		r.equal("a stream without a volume server", n.takeStream(link.Raw{Service: s.No}), data.ErrNotServed)
		n.raise(alarm.Lag, "db", "b is behind")

		r.must(n.apply(n.ctx, nil))
		r.wantNoAlarm(alarm.Lag)
		r.equal("its image or cgroup exists", exists(image) || exists(s.vol.Group.Path()), false)
		r.equal("a stream without a service", n.takeStream(link.Raw{Service: s.No}), data.ErrNotServed)
	})
}

func TestReconcileAnswersTheCoreWhileAServiceIsRecreated(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		s := r.host(cluster.ServiceSpec{Name: "db"})
		r.activate(s)
		<-n.reconcileNow
		r.commit(state.Command{Nop: new(state.Nop)})
		r.equal("requests to reconcile after an unrelated command", len(n.reconcileNow), 0)
		r.do(decide.Joined{})
		r.equal("requests to reconcile after the admission", len(n.reconcileNow), 1)
		<-n.reconcileNow
		r.do(decide.Close{Service: s.No, Epoch: 1})
		r.equal("requests to reconcile after a tenure", len(n.reconcileNow), 1)
		r.equal("the deadline page", s.Page.Last().State, page.Standby)
		r.took("decide.Shut")
		r.do(decide.Begin{Service: s.No, Epoch: 2})
		r.equal("the epoch", s.Epoch(), 2)

		n.stopService(n.ctx, s)
		r.equal("being recreated", running{n}.BeingMade("db"), true)
		r.do(decide.Close{Service: s.No, Epoch: 1})
		r.equal("answers", r.took("decide.Shut"), 1)
		n.cannotMake(s.No, errors.New("no memory"))
		r.equal("being recreated after a failure", running{n}.BeingMade("db"), false)
	})
}

func TestReconcilePausesChecks(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		s := r.serveDB(`check "up" { exec = ["/bin/true", "check"] }`)
		r.equal("the check", s.Report("a").Checks[0].State, "ok")
		r.commit(state.Command{CheckPause: &state.CheckPause{Service: "db", Check: "up", Until: time.Now().Add(time.Hour).UnixMilli()}})
		r.equal("the check", s.Report("a").Checks[0].State, "paused")
	})
}

func TestReconcileGivesARecreatedServiceWithDataANewEpoch(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		s := r.serveDB("")
		n.stopService(n.ctx, s)
		n.forgetEnded()
		n.madeAnew(s)
		r.until("a new grant", func() bool { return epochOf(n) > s.Epoch() })
	})
}

func TestReconcileReportsThatUnitsCannotBeClaimed(t *testing.T) {
	r, n := onHost(t)
	n.dir.Identity.NodeID, n.conns = "00000000", n.newExchange()
	r.contains(sysfault.Fail(t, "^readlink /proc/self/exe", func() error { return n.apply(n.ctx, nil) }), sysfault.Err.Error())
}
