package node

import (
	"context"
	"sync"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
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
	reported := false
	rt.Every(ctx, tendEvery, func() {
		stall := n.logStall.get()
		if stall.Stalled != reported {
			reported = stall.Stalled
			n.m.Step(decide.LogStalled{Stalled: reported})
		}
		if !stall.Stalled {
			return
		}
		led := member.Ask(n.m, (*decide.Core).AnotherMemberLeads)
		n.logStall.update(func(s *remedy.LogStall) {
			if s.OthersLedFor += tendEvery; !led {
				s.OthersLedFor = 0
			}
		})
		if n.logStall.get().CallsForExit() {
			n.stop()
		}
	})
	return nil
}
