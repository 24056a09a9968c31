package member

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/gossip"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/rt"
)

const (
	reachEvery     = 5 * time.Second
	reachTimeout   = time.Second // a slower peer gets a full handshake, which has more time
	handshakeEvery = time.Minute
	faultLasts     = 3 * time.Second // a shorter fault is not reported
)

// needs tracks what an election and a commit need from this member, and heartbeats do not show: new connections to
// the other members, and a writable log. The leader exercises the log by committing an entry every second.
type needs struct {
	mu           sync.Mutex
	probing      cluster.MemberSet
	unconnected  cluster.MemberSet
	stalledSince time.Time
}

func (n *needs) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// faults returns the members to which no connection can be opened, and whether the log is stalled.
func (n *needs) faults() (unconnected cluster.MemberSet, stalled bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.unconnected, !n.stalledSince.IsZero() && time.Since(n.stalledSince) >= faultLasts
}

// probeConnections tests the connections to all reachable members until ctx ends.
func (m *Member) probeConnections(ctx context.Context) error {
	var probes sync.WaitGroup
	defer probes.Wait()
	n, round, tested := &m.needs, 0, m.identity.Load()
	rt.Every(ctx, reachEvery, func() {
		round++
		identity := m.identity.Load()
		handshake := round%int(handshakeEvery/reachEvery) == 0 || identity != tested
		tested = identity
		for no, id := range Ask(m, reachableMembers) {
			var busy bool
			if n.locked(func() { busy, n.probing = n.probing.Has(no), n.probing.With(no) }); !busy {
				probes.Go(func() { m.probeConnection(ctx, no, id, handshake) })
			}
		}
	})
	return nil
}

func reachableMembers(c *decide.Core) map[cluster.MemberNo]cluster.NodeID {
	out := map[cluster.MemberNo]cluster.NodeID{}
	for i := range c.State().Members {
		if p := &c.State().Members[i]; !p.Removed && p.No != c.Self() && c.Alive(p.No) {
			out[p.No] = p.ID
		}
	}
	return out
}

// probeConnection returns when a connection has succeeded, or when no link to the member is up, which has its own alarms.
func (m *Member) probeConnection(ctx context.Context, no cluster.MemberNo, id cluster.NodeID, handshake bool) {
	n, began := &m.needs, time.Now()
	defer n.locked(func() { n.probing, n.unconnected = n.probing.Without(no), n.unconnected.Without(no) })
	quick, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	if !handshake && m.mesh.Reach(quick, id) == nil {
		return
	}
	linked := func() bool {
		return ctx.Err() == nil && slices.ContainsFunc(m.mesh.Links(), func(l link.LinkState) bool { return l.Peer == id && l.Up })
	}
	for reported := false; linked(); {
		c, err := m.mesh.Dial(ctx, id, link.Relay)
		if err == nil {
			c.Close()
			return
		}
		if !reported && time.Since(began) >= faultLasts && linked() {
			reported = true
			n.locked(func() { n.unconnected = n.unconnected.With(no) })
			m.log.Warn("cannot connect to a member whose heartbeats arrive", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// NeedsMet reports whether no member has reported a failed connection or a log that it cannot write. It is much cheaper than Health.
func (m *Member) NeedsMet() bool {
	if unconnected, stalled := m.needs.faults(); unconnected != 0 || stalled {
		return false
	}
	g := m.health.running()
	return g == nil || !slices.ContainsFunc(g.Members(), func(p gossip.MemberHealth) bool {
		return p.Health.Unconnected != 0 || p.Health.LogStalled || p.LogFailed
	})
}
