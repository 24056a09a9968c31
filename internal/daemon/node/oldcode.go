package node

import (
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise/oldcode"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/membership"
)

const (
	oldCodeEvery = 10 * time.Second // between two looks for signs of an upgrade
	oldCodeScan  = 5 * time.Minute  // between two scans of all services without such a sign
)

// watchOldCode raises an alarm for each service whose processes run replaced executables or libraries.
func (n *Node) watchOldCode(ctx context.Context) error {
	w := oldCodeWatch{stamp: oldcode.Stamp(), scanned: time.Now()}
	rt.Every(ctx, oldCodeEvery, func() {
		look := n.look()
		for s, f := range w.round(n.list(), oldcode.Stamp(), time.Now(), (*hosted).pids, oldcode.Find) {
			look.raise(alarm.OldCode, s.Name, n.dir.Identity.Name, f.File, n.renewCommand(s))
		}
		look.clearOthers(alarm.OldCode)
	})
	return nil
}

// oldCodeWatch decides which services to scan.
type oldCodeWatch struct {
	stamp   int64
	scanned time.Time
	found   map[*hosted]oldcode.Finding
}

// round returns the services that had old code in the last round too. One that its package restarts in between raises no alarm.
func (w *oldCodeWatch) round(services []*hosted, stamp int64, now time.Time, pids func(*hosted) []int, find func([]int) oldcode.Finding) map[*hosted]oldcode.Finding {
	all := stamp != w.stamp || now.Sub(w.scanned) >= oldCodeScan
	if all {
		w.stamp, w.scanned = stamp, now
	}
	found, confirmed := map[*hosted]oldcode.Finding{}, map[*hosted]oldcode.Finding{}
	for _, s := range services {
		f, known := w.found[s]
		if all || known && f.Exited() {
			f = find(pids(s))
		}
		if f == (oldcode.Finding{}) {
			continue
		}
		if found[s] = f; known {
			confirmed[s] = f
		}
	}
	w.found = found
	return confirmed
}

// pids lists the processes of the service, including those of its units.
func (s *hosted) pids() []int {
	pids, _ := s.Group.Procs()
	if s.Units != nil {
		more, _ := s.Units.Procs()
		pids = append(pids, more...)
	}
	return pids
}

// renewCommand says how the processes of a service on this node are started again.
func (n *Node) renewCommand(s *hosted) string {
	switch restart := "hanode service restart " + s.Name; {
	case s.RunsEverywhere():
		return restart
	case !s.IsActive():
		return "on " + n.dir.Identity.Name + ", run systemctl restart hanode, which first hands over the services that are active there"
	case s.Spec().Hot() || len(s.Spec().Nodes) == 1:
		return restart
	default:
		return restart + ", or hanode switchover " + s.Name + " once the standby is upgraded"
	}
}

// judgeOldDaemon raises an alarm for a member that reports that its executable has been replaced.
func (n *Node) judgeOldDaemon(name string, h membership.Health) {
	unit := "hanode"
	if h.OldCode {
		_ = n.m.On(func(c *decide.Core) {
			if m := c.State().Member(h.Member); m != nil && m.Role == cluster.RoleWitness {
				unit = "hanode-witness"
			}
		})
	}
	n.bound(alarm.OldDaemon, name, h.OldCode, !h.OldCode, unit)
}
