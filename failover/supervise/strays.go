package supervise

import (
	"context"
	"slices"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// Stray is an OCF resource that a probe did not find stopped on a node where its service is not active.
type Stray struct {
	Process     string
	Found, Last ocf.Result // the probes before and after the stop action; equal if there was none
}

// Sweep probes the OCF resources of a service that is not active on this node, in reverse start order. If mayStop agrees, it stops those that
// are active or have failed. The actions run below parent. ok is false if a supervisor runs one of the agents, or has interrupted the sweep
// to do so.
func Sweep(ctx context.Context, sv *cluster.ServiceSpec, parent *cgroup.Group, mayStop func() bool) (strays []Stray, ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lock := resourceLockOf(sv.Name)
	if !lock.beginSweep(cancel) {
		return nil, false
	}
	defer lock.actions.Unlock()
	for _, p := range slices.Backward(sv.ExclusiveAgents()) {
		probe := ocf.Probe(ctx, sv, p, parent)
		cannotRun := probe.Code.Recovery() != ocf.Soft
		// A server cannot have started without its files. A lasting effect needs no files to remain.
		if probe.Stopped() || ocf.Ambiguous(sv.Name, p) || cannotRun && sv.PreparesFor(p.Name) && p.AgentClass().Effect == cluster.EffectProcesses {
			continue
		}
		s := Stray{p.Name, probe, probe}
		if !cannotRun && probe.Code != ocf.NoCode && mayStop() {
			ocf.RunUnsupervised(ctx, sv, p, ocf.Call{Action: ocf.Stop, Timeout: p.StopTimeout, Parent: parent}) // only the probe counts
			s.Last = ocf.Probe(ctx, sv, p, parent)
		}
		strays = append(strays, s)
	}
	return strays, ctx.Err() == nil
}

// resourceLock keeps a sweep from stopping what a supervisor has started.
type resourceLock struct {
	actions sync.RWMutex // shared by the runs of agents, exclusive for a sweep

	mu        sync.Mutex
	interrupt context.CancelFunc // of the last sweep
}

// resourceLocks has the lock of each service by name, because a change of the spec can replace its supervisor.
var resourceLocks sync.Map

func resourceLockOf(service string) *resourceLock {
	l, _ := resourceLocks.LoadOrStore(service, &resourceLock{interrupt: func() {}})
	return l.(*resourceLock)
}

func (l *resourceLock) beginSweep(interrupt context.CancelFunc) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.actions.TryLock() {
		return false
	}
	l.interrupt = interrupt
	return true
}

// claimResources interrupts a sweep, waits until its action has been killed, and prevents further sweeps until release is called.
func claimResources(service string) (release func()) {
	l := resourceLockOf(service)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.interrupt()
	l.actions.RLock()
	return l.actions.RUnlock
}
