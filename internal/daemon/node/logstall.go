package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// logStall holds what is known about a stall of this node's Raft log.
type logStall struct {
	mu    sync.Mutex
	state remedy.LogStall
}

func (l *logStall) get() remedy.LogStall {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

func (l *logStall) update(change func(*remedy.LogStall)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.state)
}

// watchLogStall stops the daemon if its Raft log stays stalled and the cluster is better off without it.
func (n *Node) watchLogStall(ctx context.Context) error {
	rt.Every(ctx, tendEvery, func() {
		if !n.logStall.get().Stalled {
			return
		}
		led := member.Ask(n.m, (*decide.Core).AnotherMemberLeads)
		n.logStall.update(func(s *remedy.LogStall) {
			if s.OthersLedFor += tendEvery; !led {
				s.OthersLedFor = 0
			}
		})
		if n.logStall.get().CallsForExit(n.hasStrandedService()) {
			n.stop()
		}
	})
	return nil
}

// hasStrandedService reports whether a service that is active here could not be handed over to a healthier node.
func (n *Node) hasStrandedService() bool {
	health := n.m.Health()
	healthier := func(no cluster.MemberNo) bool {
		return !slices.ContainsFunc(health, func(h membership.Health) bool { return h.Member == no && !better(h, true) })
	}
	active := slices.DeleteFunc(n.list(), func(s *hosted) bool { return !s.IsActive() })
	return member.Ask(n.m, func(c *decide.Core) bool {
		view := c.View(n.m.Now(), time.Now().UnixMilli())
		return slices.ContainsFunc(active, func(s *hosted) bool {
			look, ok := c.Look(view, s.No)
			if !ok || look.Facts.Spec == nil {
				return false
			}
			to := view.Successor(look.Facts)
			return to == nil || !healthier(to.No) || look.Facts.Lock.Sticky // this node could not apply the end of the sticky state
		})
	})
}
