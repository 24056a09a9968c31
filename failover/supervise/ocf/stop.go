package ocf

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hanode/hanode/cluster"
)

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

// EnsureStopped removes what the agent of a process has left behind, after the caller has killed the processes. It runs stop and confirms the
// result with a probe, outside the service's cgroup. For an agent whose effect is only processes it does nothing.
func EnsureStopped(ctx context.Context, service string, p *cluster.ProcessSpec) error {
	if p.AgentClass().Effect != cluster.EffectPersistent {
		return nil
	}
	r := Of(service, p)
	stop := r.Run(ctx, Call{Action: Stop, Timeout: p.StopTimeout})
	return ConfirmStopped(stop, r.Run(ctx, Call{Action: Monitor, Timeout: cmp.Or(p.MonitorTimeout, p.StopTimeout)}))
}
