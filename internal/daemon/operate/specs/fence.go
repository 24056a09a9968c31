package specs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// checkFencing tests the fence devices and watchdogs that are new or changed. Those already in effect have alarms, and do not block other
// changes. A node that cannot be asked causes only a warning, so that a device can be corrected during an outage.
func (b *Handlers) checkFencing(ctx context.Context, now, next *cluster.Spec, r *api.ApplyRequest, p api.Progress) (problems, warnings []spec.Problem) {
	note := func(node, where, failure string, notAsked error, remedy string) {
		switch {
		case notAsked != nil:
			warnings = append(warnings, spec.Problem{Where: where, What: fmt.Sprintf("not tested on %s: %v", node, notAsked), Remedy: "check the alarms when that node is back"})
		case failure != "":
			problems = append(problems, spec.Problem{Node: node, Where: where, What: failure, Remedy: remedy})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(next.Nodes)) {
		if device := next.Nodes[name].Watchdog; device != "" && (now == nil || now.Nodes[name].Watchdog != device) {
			failure, err := b.Preflight.ProbeOn(ctx, name, api.FenceProbeRequest{Watchdog: device}, time.Second)
			note(name, fmt.Sprintf("node %q watchdog", name), failure, err, "load the watchdog's driver on that node, or correct the path")
		}
	}
	old := preflight.FenceChecks(now)
	checks := slices.DeleteFunc(preflight.FenceChecks(next), func(k preflight.FenceCheck) bool {
		return slices.ContainsFunc(old, func(o preflight.FenceCheck) bool {
			return o.Target == k.Target && o.By == k.By && o.Device.Action == k.Device.Action && o.Device.Digest(o.Target) == k.Device.Digest(k.Target)
		})
	})
	if len(checks) == 0 {
		return problems, warnings
	}
	if r.Plan && now != nil && now.ApplyNeedsAdmin { // a role that may not apply may still plan, and must not run programs that way
		return problems, append(warnings, spec.Problem{Where: "fence_device", What: "a plan does not test fence devices while apply_needs_admin is set", Remedy: "apply tests them"})
	}
	commit.TellStep(p, "testing the fence devices")
	b.Preflight.RunFenceChecks(ctx, checks)
	for _, k := range checks {
		note(k.By, fmt.Sprintf("fence_device %q", k.Device.Name), k.Failure, k.NotAsked, "check the agent, its parameters and the secrets file on that node")
		if k.Warning != "" {
			warnings = append(warnings, spec.Problem{Node: k.By, Where: fmt.Sprintf("fence_device %q", k.Device.Name), What: k.Warning, Remedy: `write action = "off"`})
		}
	}
	return problems, warnings
}

// keepsProtection refuses a spec that the log would refuse because a node may still use a shared resource. Services that are to be deleted
// are stopped first, so they count as unchanged.
func (b *Handlers) keepsProtection(now, next *cluster.Spec, remove []string) error {
	with := cluster.Spec{Services: slices.Clone(next.Services)}
	for _, name := range remove {
		if sv := now.Service(name); sv != nil {
			with.Services = append(with.Services, *sv)
		}
	}
	if why, node := b.whyUnprotected(&with); why != "" {
		return api.RefusalUntilFenced("apply refused", why, node)
	}
	if why := b.Cluster.Snapshot().State().WhyDatabaseSplits(next); why != "" {
		return api.Refusal("apply refused", why, "see docs/guides/postgres-replication.md")
	}
	return nil
}

func (b *Handlers) whyUnprotected(next *cluster.Spec) (why, node string) {
	return b.Cluster.Snapshot().State().WhyUnprotected(next)
}

// awaitCleanup waits until the stopped services that are to be deleted have released their shared resources. If they do not, the log refuses
// the spec and says why.
func (b *Handlers) awaitCleanup(ctx context.Context, now, next *cluster.Spec, remove []string) {
	var limit time.Duration
	for _, name := range remove {
		limit = max(limit, cmp.Or(now.Service(name), new(cluster.ServiceSpec)).CleanupTime())
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	b.News.Wait(ctx, func() bool {
		why, _ := b.whyUnprotected(next)
		return why == ""
	})
}
