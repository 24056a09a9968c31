package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/failover/supervise/storage"
)

// runPlugin runs a monitoring plug-in. Only CRITICAL and a timeout are failures. A plug-in that crashes or cannot start has not run.
func runPlugin(ctx context.Context, spec *cluster.CheckSpec, d *Deps) (string, error) {
	text, err := runExec(ctx, spec, d)
	if spec.Kind == "plugin" {
		text, _, _ = strings.Cut(text, "|") // performance data
	}
	text = strings.TrimSpace(text)
	var status exitStatus
	switch exited := errors.As(err, &status); {
	case err == nil, !exited && ctx.Err() != nil:
		return text, err
	case status == storage.Warning:
		return "", warning(cmp.Or(text, err.Error()))
	case status == storage.Critical:
		return "", errors.New(cmp.Or(text, err.Error()))
	case status == storage.Unknown:
		return "", notRun(cmp.Or(text, err.Error()))
	}
	return "", notRun(strings.TrimSuffix(err.Error()+": "+text, ": "))
}

// blockedWait is how long a killed file or disk check may take to exit before it counts as blocked in the kernel.
const blockedWait = time.Second

// inspectStorage runs package storage as a plug-in. A run that is blocked in the kernel is abandoned, and the next ones fail until it has exited.
// It runs outside the service's cgroup, so that it cannot delay the stop of the service.
func inspectStorage(ctx context.Context, spec *cluster.CheckSpec, d *Deps) (string, error) {
	exited := make(chan struct{})
	if d.place != nil {
		if d.place.blocked != nil {
			select {
			case <-d.place.blocked:
			default:
				return "", fmt.Errorf("an earlier access to %s is still blocked", spec.Target)
			}
		}
		d.place.blocked = exited
	}
	own, deps := *spec, *d
	own.Argv = []string{"/proc/self/exe", launch.Subcommand, storage.Flag, spec.Kind, spec.Target, strconv.FormatInt(cmp.Or(int64(spec.MaxAge), spec.MinFree), 10)}
	deps.Group = nil
	var text string
	var err error
	go func() {
		defer close(exited)
		text, err = runPlugin(ctx, &own, &deps)
	}()
	select {
	case <-exited:
		return text, err
	case <-ctx.Done():
	}
	select {
	case <-exited:
		return text, err
	case <-time.After(blockedWait):
		return "the access to " + spec.Target + " is blocked", ctx.Err()
	}
}

// runMonitor runs the monitor action of an OCF resource agent.
func runMonitor(ctx context.Context, spec *cluster.CheckSpec, d *Deps) (string, error) {
	sv := d.Service()
	call := ocf.Call{Action: ocf.Monitor, Timeout: spec.Timeout, Interval: spec.Every, Depth: spec.Depth, Hostname: sv.Hostname,
		Env: append(d.Env[:len(d.Env):len(d.Env)], "HANODE_CHECK="+spec.Name, "HANODE_ROLE="+d.Role())}
	if d.Group != nil {
		g, err := groupOf(d, fmt.Sprintf("%s.%d", spec.Name, d.Now()))
		if err != nil {
			return "", cannotRun{err}
		}
		defer g.Remove() // sweep tries again
		call.Cgroup = g
	}
	switch res := ocf.OfCheck(sv, spec).Run(ctx, call); {
	case res.Code == ocf.Success:
		return spec.Target + " is running", nil
	case res.Code == ocf.Degraded:
		return "", warning(res.String())
	case res.Code == ocf.Unimplemented:
		return "", notRun(res.String())
	case res.Code == ocf.NoCode && ctx.Err() != nil:
		return spec.Target + " monitor was killed", ctx.Err()
	case res.Code == ocf.NoCode, res.Code.Recovery() != ocf.Soft:
		return "", cannotRun{res.Err()}
	default:
		return "", res.Err()
	}
}
