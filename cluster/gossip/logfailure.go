package gossip

import (
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/hanode/hanode/cluster"
)

const (
	kindLogFailed = 1 // the first byte of the message, followed by the node ID
	// relayTime is how long other members may still relay the earlier reports of a member that has exited.
	relayTime = 5 * time.Second
)

// AnnounceLogFailure tells the peers that this member exits because it cannot write to its Raft log. It sends one datagram to each
// of them, because the next health report would come too late.
func (g *Gossip) AnnounceLogFailure() {
	ml := g.list.Load()
	if ml == nil {
		return
	}
	for _, p := range g.cfg.Peers() {
		to := memberlist.Address{Addr: addrOf(p).String(), Name: p.String()}
		_ = ml.SendToAddress(to, append([]byte{kindLogFailed}, g.cfg.NodeID[:]...)) // without it, the peer reports this member as unreachable
	}
}

// NotifyMsg receives the message of AnnounceLogFailure.
func (d *delegate) NotifyMsg(b []byte) {
	if len(b) != 1+len(cluster.NodeID{}) || b[0] != kindLogFailed {
		return
	}
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	if m := d.g.members[cluster.NodeID(b[1:])]; m != nil {
		m.logFailed = time.Now()
	}
}
