package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/power"
	"github.com/hanode/hanode/failover/residue"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
)

// fencing is what a node has for power fencing and for effects that outlive a lease.
type fencing struct {
	ledger *residue.Ledger

	agentsOnce sync.Once
	agents     power.Agents

	ocfOnce sync.Once
	ocf     *cgroup.Group
}

// cleanupEventAfter is the failed attempt that is recorded as an event. The first one also fails if it only has to kill a shell in the mount.
const cleanupEventAfter = 3

// ocfGroup returns the cgroup for OCF actions that belong to no running service. It is created at first use, and is nil if that fails.
func (n *Node) ocfGroup() *cgroup.Group {
	n.ocfOnce.Do(func() {
		if g, err := n.root.Group("ocf.agents"); err != nil { // no service can have this name
			n.log.Warn("OCF agents will be validated and cleaned up without a cgroup", "err", err)
		} else {
			n.ocf = g
		}
	})
	return n.ocf
}

// openLedger begins to remove the shared resources that an earlier run has left. The daemon does not wait for that, so a disk that hangs
// affects only its own service.
func (n *Node) openLedger() (err error) {
	awaitOthers := func(ctx context.Context, sv *cluster.ServiceSpec) error {
		return n.operator.Preflight.AwaitOthers(ctx, sv)
	}
	n.ledger, err = residue.Open(residue.Config{StateDir: n.dir.Path, Log: n.log, Group: n.ocfGroup, AwaitOthers: awaitOthers, Report: func(service string, attempt int, err error) {
		if err != nil {
			a := alarm.CleanupFailed.Of(service, n.dir.Identity.Name, oneLine(err))
			if n.raiseAlarm(a); attempt == cleanupEventAfter {
				n.recordEvent(state.Event{Kind: a.Code, Object: service, Severity: a.Severity, Text: a.Text})
			}
			return
		}
		n.clear(alarm.CleanupFailed, service)
		n.log.Info("shared resources released", "service", service)
	}})
	return err
}

// closeLedger gives the last unmounts some time before the daemon exits.
func (n *Node) closeLedger() {
	ctx, cancel := context.WithTimeout(context.Background(), cleanTimeout)
	defer cancel()
	n.ledger.Close(ctx)
}

// reportCleanup stops the services with required fencing that the handover has left here, and waits until the log knows that their shared
// resources are released. Without a quorum, it gives up shortly after the release.
func (n *Node) reportCleanup() {
	fenced := slices.DeleteFunc(n.list(), func(s *hosted) bool { return !s.Spec().RequiresFence() })
	if len(fenced) == 0 {
		return
	}
	var limit time.Duration
	for _, s := range fenced {
		limit = max(limit, s.StopTime())
	}
	member.Stopping(limit + n.stopsWithin() + service.DrainWait)
	ctx, cancel := context.WithTimeout(n.ctx, limit)
	defer cancel()
	_ = n.m.On(func(*decide.Core) { n.m.StepNow(decide.Exiting{}) }) // if the loop has ended, nothing can be reported
	awaitTaken(ctx, func() bool {
		if !member.Ask(n.m, (*decide.Core).OwesCleanup) {
			cancel()
		}
		return slices.ContainsFunc(fenced, func(s *hosted) bool { return s.IsActive() || n.ledger.Has(s.Name) })
	})
}

// confirmCleanup waits for the ledger. The ledger reports its own failures, but not a resource that it does not list.
func (n *Node) confirmCleanup(sv *cluster.ServiceSpec) error {
	err := n.ledger.Confirm(n.ctx, sv)
	if errors.Is(err, residue.ErrForeign) {
		n.raise(alarm.CleanupFailed, sv.Name, n.dir.Identity.Name, oneLine(err))
	} else if err == nil {
		n.clear(alarm.CleanupFailed, sv.Name)
	}
	return err
}

// fenceAgents creates the agents' cgroup at first use.
func (n *Node) fenceAgents() *power.Agents {
	n.agentsOnce.Do(func() {
		var err error
		if n.agents.Group, err = n.root.Group("fence.agents"); err != nil { // no service can have this name
			n.log.Warn("fence agents will run without a cgroup", "err", err)
		}
	})
	return &n.agents
}

// doFencing carries out one of the core's actions for power fencing, in the background.
func (n *Node) doFencing(a decide.Action) {
	n.run.Go(func() error {
		switch a := a.(type) {
		case decide.CleanUp:
			n.m.Step(decide.CleanedUp{Service: a.Service, Epoch: a.Epoch, Err: n.confirmCleanup(a.Spec)})
		case decide.PowerOff:
			n.powerOff(a)
		case decide.PowerOn:
			if err := n.fenceAgents().On(n.ctx, a.Node, a.Devices); err != nil {
				n.log.Warn("cannot power the fenced node on again", "node", a.Node, "err", err)
				n.recordEvent(state.Event{Kind: "fence-left-off", Object: a.Node, Severity: "warn",
					Text: fmt.Sprintf("%s stays fenced. Make sure that it is off or has rebooted, then switch it on manually: %s", a.Node, oneLine(err))})
			}
		}
		return nil
	})
}

func (n *Node) powerOff(a decide.PowerOff) {
	ctx, cancel := context.WithTimeout(n.ctx, a.Deadline.Sub(n.m.Now()))
	defer cancel()
	n.log.Warn("powering off a node", "node", a.Node)
	devices, err := n.fenceAgents().Off(ctx, a.Node, a.Levels, func() bool {
		return member.Ask(n.m, func(c *decide.Core) bool { return c.FenceWanted(a.Attempt) }) && n.m.Now() < a.Deadline
	})
	if err != nil {
		n.log.Error("cannot power off a node", "node", a.Node, "err", err)
	}
	n.m.Step(decide.PoweredOff{Attempt: a.Attempt, Devices: devices, Err: err})
}

// probeFence queries the status of a node through one device.
func (n *Node) probeFence(ctx context.Context, d *cluster.FenceDeviceSpec, target string) error {
	return n.fenceAgents().Test(ctx, d, target, func() bool {
		return member.Ask(n.m, func(c *decide.Core) bool {
			m := c.State().MemberByName(target)
			return m != nil && c.Alive(m.No) && c.State().Group.AttemptOn(m.No) == nil
		})
	})
}

// fenceTest is a device that this node has to test for one target.
type fenceTest struct {
	device *cluster.FenceDeviceSpec
	target string
	result state.Fence // without its text
	every  time.Duration
	alive  bool // the target is reachable, so the answer "off" would show a wrong plug
}

const (
	retestAfter = 30 * time.Second // a failure
	testsAtOnce = 4
)

// watchFencing tests the fence devices of the other nodes, and keeps the alarms about fencing current.
func (n *Node) watchFencing(ctx context.Context) error {
	var running sync.Map
	var tests sync.WaitGroup
	defer tests.Wait()
	slots := make(chan struct{}, testsAtOnce)
	type begun struct {
		at    cluster.Instant
		alive bool
	}
	last := map[string]begun{}
	rt.Every(ctx, time.Second, func() {
		before := last
		last = map[string]begun{}
		for _, t := range member.Ask(n.m, n.lookAtFencing) {
			key := t.device.Name + "/" + t.target + "/" + t.result.Digest
			last[key] = before[key]
			if t.alive && !before[key].alive { // that test was inconclusive
				t.every = min(t.every, retestAfter)
			}
			if _, busy := running.Load(key); busy || before[key].at != 0 && rt.Now().Sub(before[key].at) < t.every {
				continue
			}
			last[key] = begun{rt.Now(), t.alive}
			running.Store(key, true)
			tests.Go(func() {
				defer running.Delete(key)
				slots <- struct{}{}
				defer func() { <-slots }()
				n.testFence(ctx, t)
			})
		}
	})
	return nil
}

func (n *Node) testFence(ctx context.Context, t fenceTest) {
	if err := n.probeFence(ctx, t.device, t.target); err != nil {
		t.result.Text = oneLine(err)
	}
	if ctx.Err() != nil {
		return // the daemon is stopping, which says nothing about the device
	}
	ctx, cancel := context.WithTimeout(ctx, retestAfter)
	defer cancel()
	if _, err := n.m.Commit(ctx, &state.Command{Who: "policy", Fence: &t.result}); err != nil {
		n.log.Debug("cannot record the test of a fence device", "device", t.device.Name, "err", err)
	}
}

// lookAtFencing raises and clears the alarms, and returns the tests that this node is responsible for. It runs on the loop.
func (n *Node) lookAtFencing(c *decide.Core) (tests []fenceTest) {
	st, self := c.State(), n.dir.Identity.Name
	found := n.look()
	defer found.clearOthers(alarm.FenceFailed, alarm.FenceTryFailed, alarm.FenceTestFailed)
	spec := st.Compiled()
	if spec == nil || len(spec.FenceDevices) == 0 || !c.Joined() {
		return nil
	}
	for i := range st.Members {
		m := &st.Members[i]
		if m.Removed || !slices.Contains(spec.Fencers(m.Name), self) {
			continue
		}
		unclean := st.UncleanOn(m.No)
		switch {
		case m.Fencing.Failures > 0 && len(unclean) > 0:
			found.raise(alarm.FenceFailed, m.Name, strings.Join(unclean, ", "), m.Fencing.Error)
		case m.Fencing.Failures > 0 && !c.Alive(m.No):
			found.raise(alarm.FenceTryFailed, m.Name, m.Fencing.Error)
		}
		severity := alarm.Warn
		if r, _ := st.FenceReadiness(m.Name, self); r == state.FenceBroken && len(unclean) > 0 {
			severity = alarm.Crit
		}
		for _, d := range slices.Concat(spec.FenceLevels(m.Name)...) {
			t := fenceTest{device: d, target: m.Name, every: d.TestEvery, alive: c.Alive(m.No), result: state.TestResult(d, m, c.Self())}
			last := st.FenceTestOf(d, m.Name, self)
			if last == nil || last.Error != "" {
				t.every = min(t.every, retestAfter)
			}
			if last != nil && last.Error != "" {
				found.raise(alarm.FenceTestFailed.At(severity), d.Name+"/"+m.Name, self, m.Name, d.Name, last.Error)
			}
			if st.Group.AttemptOn(m.No) == nil { // many devices allow only one session
				tests = append(tests, t)
			}
		}
	}
	return tests
}
