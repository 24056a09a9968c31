package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/gossip"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/netid/vip"
)

func TestAlarmForEachSymptomOfAMember(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		for _, c := range []struct {
			health gossip.Health
			offset time.Duration
			kind   *alarm.Kind
			phrase string
		}{
			{gossip.Health{FsyncP99: 3 * time.Second}, 0, alarm.SlowLog, "3 s"},
			{gossip.Health{FreeDisk: noDisk, FreeRatio: 1}, 0, alarm.DiskSpace, alarm.Warn},
			{gossip.Health{FreeDisk: noDisk - 1, FreeRatio: 1}, 0, alarm.DiskSpace, alarm.Crit},
			{gossip.Health{}, -9 * time.Second, alarm.Clock, "9 s"},
			{gossip.Health{Lateness: time.Minute}, 0, alarm.ProfileNotKept, "timers on a"},
			{gossip.Health{Degraded: true, Note: "it is swapping"}, 0, alarm.Unwell, "it is swapping"},
			{gossip.Health{OldCode: true}, 0, alarm.OldDaemon, "restart hanode"},
		} {
			c.health.Realtime = true
			n.judge("a", membership.Health{Health: c.health, Member: 1, Known: true, ClockOffset: c.offset}, true)
			r.wantAlarm(c.kind, c.phrase)
			r.equal("a node is taken for a witness", strings.Contains(r.alarms(c.kind)[0].Remedy, "hanode-witness"), false)
			n.judge("a", membership.Health{Health: gossip.Health{Realtime: true, Lateness: time.Millisecond}, Member: 9, Known: true}, true)
			r.wantNoAlarm(c.kind)
		}
		n.judge("b", membership.Health{ClockOffset: time.Hour}, false)
		r.wantNoAlarm(alarm.Clock)
	})
}

func TestAlarmWithoutACauseIsClearedByItsWatcher(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		stale := map[*alarm.Kind]string{
			alarm.CertExpires: "a", alarm.Unwell: "a", alarm.SlowLog: "removed", alarm.LinkDown: "removed", alarm.AddressMissing: "a",
			alarm.NodeSilent: "b", alarm.NoQuorum: "hanode", alarm.FenceFailed: "b", alarm.OldCode: "db", alarm.DeadMount: "db",
			alarm.SiteSpec: "nice", alarm.SiteSilent: "lyon", alarm.SiteClock: "lyon", alarm.VerifyFailed: "x", alarm.JobFailed: "db",
			alarm.Down: "db",
		}
		for k, object := range stale {
			ends := k.Ends
			if object != "removed" {
				ends = alarm.NoQuorum.Ends // the absence of the service or member must not clear it
			}
			n.raiseAlarm(alarm.Alarm{Code: k.Code, Object: object, Severity: k.Severity, Ends: ends})
		}
		r.start(n.watchHealth, n.saveStatus, n.watchFencing, n.watchOldCode, n.watchDeadMounts, n.watchSites, n.compareSites,
			n.keepVerifying, n.keepJobs)
		for k, object := range stale {
			r.until(k.Code+" is cleared", func() bool { return !n.alerts.Stands(k.Code, object) })
		}
		pass(startWithoutQuorum)
		n.raise(alarm.NodeSilent, "a")
		pass(2 * time.Second)
		r.wantNoAlarm(alarm.NodeSilent, alarm.NoQuorum)
	})
}

func TestAlarmAboutAnAddressConflictIsRaisedOnlyOnTheActiveNode(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		s := r.host(cluster.ServiceSpec{Name: "db"})
		conflicts := func() {
			for _, kind := range []vip.Kind{vip.Duplicate, vip.MACConflict} {
				n.onVIP(vip.Event{Kind: kind, Service: s.No, Prefix: oneVIP[0].Prefix})
			}
		}
		conflicts()
		r.wantNoAlarm(alarm.DuplicateAddress, alarm.MACConflict)
		r.activate(s)
		conflicts()
		r.wantAlarm(alarm.DuplicateAddress, "192.0.2.1")
		r.wantAlarm(alarm.MACConflict, "db")
		pass(alarm.DuplicateAddress.Lasts + 1)
		r.wantNoAlarm(alarm.DuplicateAddress)
		r.equal("alerts continue", n.alerts.Stands(alarm.DuplicateAddress.Code, "192.0.2.1"), false)
	})
}

func TestAlarmOfTheCoreIsRaisedAndCleared(t *testing.T) {
	withMember(t, func(r *rig, _ *Node) {
		a := alarm.NodeSilent.Of("b")
		r.do(decide.Alarm{Alarm: a})
		r.wantAlarm(alarm.NodeSilent, "b")
		r.do(decide.Alarm{Alarm: a, Clear: true})
		r.wantNoAlarm(alarm.NodeSilent)
	})
}

func TestAlarmOfAJobNamesItsLastResult(t *testing.T) {
	r := &rig{T: t, n: alarmOnlyNode()}
	job := status.Job{Service: &cluster.ServiceSpec{Name: "db"}, Ours: true, Overdue: true}
	r.n.watchJobs([]status.Job{job})
	r.wantAlarm(alarm.JobOverdue, "never succeeded")
	r.wantNoAlarm(alarm.JobFailed)
	job.Record = state.JobRecord{LastSuccess: &state.JobRun{Started: 60_000}, LastFailure: &state.JobRun{Reason: "no tape"}}
	r.n.watchJobs([]status.Job{job})
	r.wantAlarm(alarm.JobOverdue, "1970-01-01 00:01 UTC")
	r.wantAlarm(alarm.JobFailed, "no tape")
	job.Ours = false
	r.n.watchJobs([]status.Job{job})
	r.wantNoAlarm(alarm.JobOverdue, alarm.JobFailed)
}

func TestAlarmAboutOldCodeNamesTheReplacedLibrary(t *testing.T) {
	needNamespace(t)
	withMember(t, func(r *rig, n *Node) {
		const library = "/mnt/libssl.so" // files in temporary directories do not count
		r.must(unix.Mount("tmpfs", "/mnt", "tmpfs", 0, ""))
		defer unix.Unmount("/mnt", unix.MNT_DETACH)
		r.write(library, "code")
		f, err := os.Open(library)
		r.must(err)
		defer f.Close()
		code, err := unix.Mmap(int(f.Fd()), 0, 4, unix.PROT_READ|unix.PROT_EXEC, unix.MAP_PRIVATE)
		r.must(err)
		defer unix.Munmap(code)
		r.must(os.Remove(library))

		s := r.host(cluster.ServiceSpec{Name: "db"})
		s.Units, err = n.root.Group("units")
		r.must(err)
		r.write(s.Units.Path()+"/cgroup.procs", fmt.Sprint(os.Getpid()))
		r.start(n.watchOldCode)
		pass(oldCodeScan + 2*oldCodeEvery)
		r.wantAlarm(alarm.OldCode, library, "systemctl restart hanode")
	})
}

func TestAlarmAboutOldCodeOffersASwitchoverOnlyIfThatRestartsTheProcesses(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.equal("remedy", n.renewCommand(r.host(cluster.ServiceSpec{Name: "dns", Run: "everywhere"})), "hanode service restart dns")
		pair, single := r.host(runningProgram("/bin/true")), r.host(cluster.ServiceSpec{Name: "job", Nodes: []string{"a"}})
		r.activate(pair)
		r.activate(single)
		r.contains(n.renewCommand(pair), "or hanode switchover db")
		r.equal("remedy", n.renewCommand(single), "hanode service restart job")
	})
}

func TestAlarmAboutDifferencesBetweenSitesOutlastsAnUnreachableSite(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		r.applySpec(dbWith(""))
		for _, object := range []string{"db", "deleted"} {
			r.commit(state.Command{Event: &state.Event{Kind: status.EventReverted, Object: object, Severity: "warn", Text: "lyon replaced " + object}})
		}
		n.raiseDifferences(&api.SiteStatus{Services: []api.SiteService{{Name: "db", Differences: []string{"the user differs"}}},
			Links: []api.SiteLink{{Site: "lyon", Clock: &api.ClockOffset{OffsetMs: api.Ms(time.Minute)}}, {Site: "nice"}}})
		r.wantAlarm(alarm.SiteClock, "lyon")
		r.wantAlarm(alarm.SpecReverted, "lyon replaced db")
		n.raiseDifferences(&api.SiteStatus{Services: []api.SiteService{{Name: "db", NotCompared: []string{"x"}}}})
		r.wantAlarm(alarm.SiteDiffers, "the user differs")
		n.raiseDifferences(&api.SiteStatus{Services: []api.SiteService{{Name: "db"}}})
		r.wantNoAlarm(alarm.SiteDiffers, alarm.SiteClock)
	})
}

func TestAlarmDownWaitsAndIsRecordedOnce(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		watch := func(state, protection string) {
			n.watchServices(n.ctx, &api.Status{Node: "a", Cluster: api.Cluster{Quorum: true},
				Services: []api.Service{{Name: "db", Active: "a", State: state, Protection: protection, Note: "it exited"}}})
		}
		for range 2 {
			watch(api.StateFailed, api.Down)
			r.wantNoAlarm(alarm.Down)
			pass(downLasts)
			watch(api.StateFailed, api.Down)
			r.equal("events", r.events("db is not running on a"), 1)
			watch(api.StateStarting, api.Degraded) // another attempt does not end the outage
			r.wantAlarm(alarm.Down, "It is not running on a: it exited", "hanode service logs db")
			watch(api.StateActive, api.Degraded)
			r.wantNoAlarm(alarm.Down)
		}
	})
}

func TestAlarmOfAServiceFollowsWhatThisNodeKnows(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		s, st := r.host(cluster.ServiceSpec{Name: "db"}), &api.Status{Services: []api.Service{{Name: "db"}}}
		s.Needs.SetDoubt("test", service.Doubt{Why: "the filter is missing", Remedy: "put it back"})
		s.Needs.SetNetwork(rt.Now().Add(-time.Minute), true, "no carrier")
		n.raise(alarm.Gate, "deleted", "an error")
		n.raise(alarm.HookFailed, "db/deleted", "an error", "a")
		n.raise(alarm.NodeSilent, "b")
		n.watchServices(n.ctx, st)
		r.wantAlarm(alarm.FenceUnverified, "the filter is missing", "put it back")
		r.wantAlarm(alarm.NotReady, "no carrier")
		r.wantAlarm(alarm.NodeSilent)
		r.wantNoAlarm(alarm.Unreachable, alarm.Gate, alarm.HookFailed)
		r.activate(s)
		n.watchServices(n.ctx, st)
		r.wantAlarm(alarm.Unreachable, "no carrier")
		r.wantNoAlarm(alarm.NotReady)
	})
}

func TestAlarmAboutAFailedCleanupLastsUntilItSucceeds(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		file, db := filepath.Join(n.dir.Path, "residue", "db.json"), &cluster.ServiceSpec{Name: "db"}
		r.write(file, "damaged")
		r.must(n.openLedger())
		defer n.closeLedger()
		r.equal("events after one attempt", r.events(alarm.CleanupFailed.Code), 0)
		r.contains(n.confirmCleanup(db), "have not been released")
		r.wantAlarm(alarm.CleanupFailed, file)
		r.equal("events", r.events(alarm.CleanupFailed.Code), 1)
		r.must(os.Remove(file))
		pass(time.Second)
		r.wantNoAlarm(alarm.CleanupFailed)

		n.raise(alarm.CleanupFailed, "db", "a", "an administrator has mounted the disk")
		r.must(n.confirmCleanup(db))
		r.wantNoAlarm(alarm.CleanupFailed)
		r.equal("agents have cgroups", n.ocfGroup() != nil && n.fenceAgents().Group != nil, true)
	})
}
