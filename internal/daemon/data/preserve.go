package data

import (
	"context"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

const (
	// spaceGrace is how long a repair waits for space in any case: a disk is often full only briefly.
	spaceGrace = time.Minute
	spaceCheck = 5 * time.Second
)

// watchRepairSpace raises the alarm about a repair that has no space to keep this replica
// promotable, and lets the repair continue if the site has another usable replica.
func (v *Copy) watchRepairSpace(ctx context.Context) {
	tick := time.NewTicker(spaceCheck)
	defer tick.Stop()
	for since := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		st, _, _ := v.Status()
		if st.RepairWaits == "" || len(st.Volumes) == 0 {
			since = time.Now()
			v.Clear(alarm.ResyncNoSpace, v.Service)
			continue
		}
		node := v.Dir.Identity.Name
		v.Raise(alarm.ResyncNoSpace, v.Service, st.RepairWaits, node)
		if time.Since(since) < spaceGrace || v.Inventory == nil || !siteHasAnother(v.Inventory(ctx, v.Service), node) {
			continue
		}
		if _, err := v.Order(ctx, server.Order{What: server.OrderAllowUnpreserved}); err != nil {
			v.Log.Info("the resync is still waiting for disk space", "service", v.Service, "why", err)
		}
	}
}

// siteHasAnother reports whether the site of a node keeps a usable replica if that node's becomes
// inconsistent. Only a consistent replica that follows the active counts. Otherwise two replicas that
// both wait for space could each rely on the other.
func siteHasAnother(inv loss.Inventory, node string) bool {
	own := inv.Find(node)
	if own == nil {
		return false
	}
	site := own.Site
	inv.Replicas = slices.DeleteFunc(slices.Clone(inv.Replicas), func(r loss.Replica) bool {
		return r.Node == node || r.Site == site && (!r.Consistent || !r.Following)
	})
	// The node is assessed as usable: with a full disk it may report less than it has.
	inv.Replicas = append(inv.Replicas, loss.Replica{Site: site, Node: node, Reachable: true, HasData: true, Consistent: true, NoHistory: true})
	answer := loss.Assess(inv, loss.Action{Kind: loss.Invalidate, Nodes: []string{node}})
	return !slices.Contains(answer.SitesWithoutReplica, site)
}

// stallTimer ends a promotion that makes no progress.
type stallTimer struct {
	limit time.Duration
	done  uint64
	since time.Time
}

// stalled takes the volume server's latest status, and reports whether the limit has passed since
// it last applied an operation, rolled something back, or worked on a rewind.
func (s *stallTimer) stalled(now time.Time, st *server.Status) bool {
	if done := st.Applied + st.RollbackSteps + st.RewindSteps; done != s.done || s.since.IsZero() {
		s.done, s.since = done, now
	}
	return now.Sub(s.since) > s.limit
}
