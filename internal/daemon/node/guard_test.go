package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

// onHost returns a node without a member, in real time and with real cgroups. Its gate and addresses are fakes.
func onHost(t *testing.T) (*rig, *Node) {
	needNamespace(t)
	r := &rig{T: t, machine: newMachine(), n: alarmOnlyNode()}
	n := r.n
	n.roster, n.gate, n.vips, n.dir.Path = newRoster(), fakeGate{r.machine}, fakeAddresses{r.machine}, t.TempDir()
	n.cfg.NoTracker = true
	var err error
	n.root, err = cgroup.Open(cgroup.Options{Name: fmt.Sprintf("host-%d-%d", os.Getpid(), clustersMade.Add(1))})
	if err != nil || !strings.HasPrefix(n.root.Path(), "/sys/") {
		t.Skip("needs cgroup v2")
	}
	all, err := n.root.Self()
	r.must(err)
	t.Cleanup(func() { r.must(errors.Join(all.Kill(), all.WaitEmpty(context.Background()), all.Remove())) })
	r.giveLife()
	return r, n
}

func (r *rig) needTracker() {
	r.n.cfg.NoTracker = false
	if err := r.n.whyUntracked(); err != nil {
		r.equal("the tracker was disabled", strings.Contains(err.Error(), "tracing is disabled"), false)
		r.Skip(err)
	}
}

func (r *rig) group(name string) *cgroup.Group {
	g, err := r.n.root.Group(name)
	r.must(err)
	return g
}

// idleService adds a service with units, whose runner does not run.
func (r *rig) idleService(sv cluster.ServiceSpec) *hosted {
	run, err := service.New(service.Config{No: 1, Spec: sv, Group: r.group(sv.Name), Supervisor: fakeProcesses{r.machine},
		World: service.World{Log: r.n.log, Now: rt.Now, Look: r.n.guardLook, Gate: r.n.gate, Record: r.recordSteps}})
	r.must(err)
	run.Units = r.group("units")
	r.Cleanup(func() {
		if run.IsActive() {
			run.Page.Set(0, 0, page.Standby) // lets the guard exit
		}
	})
	r.n.mu.Lock()
	defer r.n.mu.Unlock()
	r.n.services[1] = &hosted{Runner: run}
	return r.n.services[1]
}

func (r *rig) isGuarded(no cluster.ServiceNo) bool {
	return r.n.guard.Load().SetAddresses(r.Context(), no, nil) == nil
}

func TestGuardThatDiesIsReplacedWithAllServices(t *testing.T) {
	r, n := onHost(t)
	s := r.idleService(cluster.ServiceSpec{Name: "db"})
	s.vol = data.New(data.Config{Group: r.group("db.volumes")})
	r.must(n.startGuard())
	r.must(n.guardAdd(s))
	r.equal("open files", sysfault.OpenFiles(s.vol.Group.Path()+"/cgroup.events"), "[]")
	first := n.guard.Load()
	r.equal("the guard is in its cgroup", r.group(guardGroup).Has(first.Pid()), true)
	r.must(first.Kill())
	<-first.Done()
	eventually(t, "the service and its units are guarded", func() bool { return r.isGuarded(s.No) && r.isGuarded(unitsOf(s.No)) })
	r.wantAlarm(alarm.Guard)

	r.must(s.vol.Group.Remove())
	r.must(n.guard.Load().Kill())
	eventually(t, "the daemon gives up", func() bool { return n.ctx.Err() != nil })
	r.equal("the daemon has failed", n.run.Wait() != nil, true)
}

func TestGuardThatCannotBeReplacedEndsTheDaemon(t *testing.T) {
	r, n := onHost(t)
	r.must(n.startGuard())
	r.must(os.WriteFile(n.root.Path()+"/cgroup.max.descendants", []byte("0"), 0))
	r.must(n.guard.Load().Kill())
	eventually(t, "the daemon gives up", func() bool { return n.ctx.Err() != nil })
	r.contains(n.run.Wait(), "cannot restart the guard")
}

func TestGuardThatHangsIsKilled(t *testing.T) {
	r, n := onHost(t)
	n.pingGuardEvery = 20 * time.Millisecond
	r.must(n.startGuard())
	first := n.guard.Load()
	_ = unix.Kill(first.Pid(), unix.SIGSTOP) // on a busy machine, it may have been replaced already
	eventually(t, "a new guard runs", func() bool { return n.guard.Load() != first })
}

func TestGuardRegistrationReportsEachFailure(t *testing.T) {
	r, n := onHost(t)
	s := r.idleService(cluster.ServiceSpec{Name: "db"})
	r.must(n.startGuard())
	r.equal("addresses of an unknown service", len(n.tellGuard(s, nil)), 0)
	for _, file := range []string{"db/cgroup.events", "units/cgroup.events"} {
		r.contains(sysfault.Fail(t, file, func() error { return n.guardAdd(s) }), file)
		n.guardRemove(s)
	}
	r.must(n.guardAdd(s))
	r.equal("addresses of a guarded service", len(n.tellGuard(s, nil)), 1)
	r.equal("messages for a changed page", sysfault.Trace(t, n.guardLook), "[send]")
	n.guardRemove(s)
	r.equal("still guarded", r.isGuarded(s.No) || r.isGuarded(unitsOf(s.No)), false)
}

func TestGuardForgetsAServiceWhoseSetupHasFailed(t *testing.T) {
	r, n := onHost(t)
	r.needTracker()
	r.must(n.startGuard())
	err := sysfault.Fail(t, "^open .*/db$", func() error { return n.startService(wanted{no: 1, spec: cluster.ServiceSpec{Name: "db"}}) })
	r.contains(err, "cannot register service 1 with the guard")
	r.equal("still guarded, so that the next attempt would fail", r.isGuarded(1), false)
}

func TestHostIsCleanedDespiteAnEarlySIGTERM(t *testing.T) {
	r, n := onHost(t)
	n.vips = interruptibleAddresses{n.vips}
	ctx, terminate := context.WithCancel(t.Context())
	terminate()
	r.contains(sysfault.Fail(t, "^socketpair", func() error { return n.Run(ctx) }), "cannot start the guard") // the step after the cleanup
}

type interruptibleAddresses struct{ Addresses }

func (interruptibleAddresses) Clean(ctx context.Context) error { return ctx.Err() }

func TestHostThatCannotBeCleanedKeepsTheDaemonFromStarting(t *testing.T) {
	r, n := onHost(t)
	run := func() error { return n.Run(t.Context()) }
	r.write(n.dir.Path+"/volumes/db.json", fmt.Sprintf(`{"mounts": [%q]}`, t.TempDir()))
	for call, want := range map[string]string{
		"^open .*/cgroup.events": "cannot stop the processes left by the previous run",
		"mountinfo":              "mountinfo",
		`^write .*/\.cgroup`:     "cannot save the cgroup path",
		"^open .*/residue":       "cannot read the list of shared resources",
		"^socketpair":            "cannot start the guard",
	} {
		r.contains(sysfault.Fail(t, call, run), want)
	}

	earlier, _ := onHost(t)
	left := earlier.group("db")
	r.write(n.dir.Path+"/cgroup", earlier.n.root.Path())
	r.fail("vips.Clean")
	r.contains(run(), "vips.Clean has failed")
	r.equal("the cgroup of the previous run exists", exists(left.Path()), false)
}

func TestHostWithoutCgroupsOrAGateIsRefused(t *testing.T) {
	needNamespace(t)
	r, config := &rig{T: t}, Config{DataDir: nstest.MemoryDir(t) + "/state", Log: testLog("a"), GateForm: "unknown"}
	_, err := Init(t.Context(), api.InitOptions{DataDir: config.DataDir, Name: "a", Advertise: "127.0.9.32"}, nil)
	r.must(err)
	_, err = New(config)
	r.contains(err, "cannot run services safely")
	t.Setenv("HANODE_CGROUP", t.TempDir())
	_, err = New(config)
	r.contains(err, "HANODE_CGROUP")
}

func TestGuardForgetsAServiceThatIsStopped(t *testing.T) {
	r, n := onHost(t)
	s := r.idleService(cluster.ServiceSpec{Name: "db"})
	r.must(n.startGuard())
	r.must(n.guardAdd(s))
	s.over = make(chan struct{})
	n.stopping[s.No] = func() { close(s.over) }
	n.stopService(n.ctx, s)
	r.equal("still guarded", r.isGuarded(s.No), false)
}

func TestGuardThatOutlivesTheShutdownIsReported(t *testing.T) {
	r, n := onHost(t)
	s := r.idleService(cluster.ServiceSpec{Name: "db"})
	r.must(n.startGuard())
	r.must(n.guardAdd(s))
	s.Extend(longTenure(s))
	n.lease.Store(int64(-guardTime)) // no time to wait
	n.stop()
	r.contains(n.run.Wait(), "still enforcing a lease")
}

func TestHostThatRefusesRealTimeSchedulingRaisesAnAlarm(t *testing.T) {
	r := &rig{T: t, n: alarmOnlyNode()}
	r.n.signals = newSignals()
	wake(r.n.urgent)
	r.must(sysfault.Fail(t, "^open /proc/.*task", func() error { return r.n.hurry(t.Context()) }))
	r.wantAlarm(alarm.NotHurried, sysfault.Err.Error())
}
