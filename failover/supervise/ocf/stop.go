package ocf

import (
	"context"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// RunUnsupervised runs an action for a process that no supervisor runs. The agent sees the same names as at its start, because it may find its
// state through them.
func RunUnsupervised(ctx context.Context, sv *cluster.ServiceSpec, p *cluster.ProcessSpec, c Call) Result {
	c.Hostname, c.Env = sv.Hostname, []string{"HANODE_SERVICE=" + sv.Name, "HANODE_PROCESS=" + p.Name}
	return Of(sv.Name, p).Run(ctx, c)
}

// Probe asks the agent of a process for the state of its resource on this node. parent is Call.Parent.
func Probe(ctx context.Context, sv *cluster.ServiceSpec, p *cluster.ProcessSpec, parent *cgroup.Group) Result {
	return RunUnsupervised(ctx, sv, p, Call{Action: Monitor, Timeout: p.MonitorTimeout, Parent: parent})
}

// ConfirmStopped judges a stop action by the probe that followed it. A stop that failed counts only if the agent rejected its configuration,
// because it has then never started anything.
func ConfirmStopped(stop, probe Result) error {
	switch {
	case stop.Code != Success && (stop.Code.Recovery() == Soft || !probe.Stopped()):
		return stop.Err()
	case probe.Running():
		return fmt.Errorf("%s stop reported success, but the resource is still running", stop.Agent)
	case !probe.Stopped():
		return fmt.Errorf("cannot confirm the stop: %v", probe)
	}
	return nil
}

// EnsureStopped removes what the agent of a process has left behind, after the caller has killed the processes. Unless a probe finds the
// resource stopped, it runs stop and probes again. The actions run below parent, which must not be the service's cgroup, because that may be frozen.
func EnsureStopped(ctx context.Context, sv *cluster.ServiceSpec, p *cluster.ProcessSpec, parent *cgroup.Group) error {
	run := func(action string) Result {
		return RunUnsupervised(ctx, sv, p, Call{Action: action, Timeout: p.StopTimeout, Parent: parent})
	}
	if run(Monitor).Stopped() {
		return nil
	}
	stop := run(Stop)
	return ConfirmStopped(stop, run(Monitor))
}
