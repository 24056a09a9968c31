package preflight

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/residue"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/internal/api"
)

// probeNewAgents refuses OCF resources that are new to this node and already active on it, because the service could start on another node.
// On a service's only or active node, the supervisor restarts such a resource under its control instead.
func (b *Checker) probeNewAgents(ctx context.Context, next, now *cluster.Spec, isActive func(service string) bool) (out []api.Obstacle) {
	ctx, cancel := context.WithTimeout(ctx, agentsTime)
	defer cancel()
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(agentsAtOnce)
	for _, sv := range next.Services {
		if !slices.Contains(sv.Nodes, b.Self) || len(sv.Nodes) == 1 && now.Service(sv.Name) == nil || isActive(sv.Name) {
			continue
		}
		var inForce []*cluster.ProcessSpec
		if old := now.Service(sv.Name); old != nil && slices.Contains(old.Nodes, b.Self) {
			for i := range old.Processes {
				inForce = append(inForce, &old.Processes[i])
			}
		}
		for _, p := range ocf.Unambiguous(sv.Name, sv.ExclusiveAgents()) {
			known := slices.ContainsFunc(inForce, func(q *cluster.ProcessSpec) bool { return p.OCF == q.OCF && maps.Equal(p.Params, q.Params) })
			if known || ocf.Classify(p.OCF, p.Params, p.AllowUnfenced).Refused != "" {
				continue
			}
			g.Go(func() error {
				o := api.Obstacle{Service: sv.Name, Where: fmt.Sprintf("process %q ocf", p.Name)}
				if ocf.Probe(ctx, &sv, p, b.agentGroup()).Active() { // the periodic probes report an unknown state
					o.What = p.OCF + " reports that the resource is already active, so it could run on two nodes"
					o.Remedy = "stop it on that node, and make sure that it does not start at boot"
				} else if err := residue.FindAgentMounts(p); errors.Is(err, residue.ErrForeign) {
					o.What, o.Remedy = err.Error(), "unmount it on that node, and remove it from /etc/fstab"
				} else {
					return nil
				}
				mu.Lock()
				defer mu.Unlock()
				out = append(out, o)
				return nil
			})
		}
	}
	_ = g.Wait() // no function returns an error
	return out
}

// probeShared returns an error if a disk or a lasting OCF resource of a service is active on this node.
func (b *Checker) probeShared(ctx context.Context, service string) error {
	sv := b.Cluster.Snapshot().State().Compiled().Service(service)
	if sv == nil {
		return nil // apply has just probed it
	}
	if err := residue.FindActive(ctx, sv, ocf.Unambiguous(sv.Name, sv.PersistentProcesses()), b.agentGroup); errors.Is(err, residue.ErrForeign) {
		return err
	}
	return residue.FindHiddenMounts(sv)
}

// AwaitOthers has the other reachable nodes of a service probe its disks and lasting OCF resources, and waits while one of them is active
// there. This finds what was started outside hanode. What hanode has started is covered by fencing, so a node that gives no answer at all
// does not prevent the start.
func (b *Checker) AwaitOthers(ctx context.Context, sv *cluster.ServiceSpec) error {
	limit := time.Now().Add(sv.CleanupTime())
	g, ctx := errgroup.WithContext(ctx)
	c := b.Cluster.Snapshot()
	for _, node := range sv.Nodes {
		if m := c.State().MemberByName(node); node == b.Self || m == nil || !c.Alive(m.No) {
			continue
		}
		g.Go(func() error {
			for found := ""; ; {
				if answer, err := b.ProbeOn(ctx, node, api.FenceProbeRequest{Service: sv.Name}, agentsTime); err == nil {
					found = answer
				}
				if found == "" {
					return ctx.Err()
				}
				if time.Now().After(limit) {
					return fmt.Errorf("%s uses the service's shared resources: %s. Release them on %[1]s", node, found)
				}
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(time.Second):
				}
			}
		})
	}
	return g.Wait()
}
