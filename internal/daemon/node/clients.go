package node

import (
	"context"
	"net"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/netid/conns"
	"github.com/hanode/hanode/netid/gate"
)

// newExchange tells the other nodes which connections clients have here (see netid/conns).
func (n *Node) newExchange() *conns.Exchange {
	return conns.NewExchange(conns.ExchangeConfig{
		Log:    n.log,
		Listen: func() net.Listener { return n.m.Mesh().Listener(link.Conns, link.Peer.IsNode) },
		Dial: func(ctx context.Context, to cluster.NodeID) (net.Conn, error) {
			return n.m.Mesh().Dial(ctx, to, link.Conns)
		},
		Peers:   n.otherNodes,
		Serving: n.servedHere,
		Passed:  func() uint64 { return n.gate.Stats()[gate.Passed] },
	})
}

func (n *Node) otherNodes() (out []conns.Peer) {
	for _, p := range n.m.Mesh().Peers() {
		if p.Role == cluster.RoleNode {
			out = append(out, conns.Peer{ID: p.ID, Name: p.Name})
		}
	}
	return out
}

// servedHere are the services whose addresses are here, and whether any is active here that has some.
func (n *Node) servedHere() (here []conns.Served, some bool) {
	for _, s := range n.list() {
		if !s.IsActive() || len(s.Addresses) == 0 {
			continue
		}
		some = true
		if s.HasAddresses() { // until then, the book has the connections of the previous tenure
			here = append(here, conns.Served{Held: conns.Held{Service: s.No, Epoch: s.Epoch()}, Addresses: s.Addresses, Nodes: s.Spec().Nodes})
		}
	}
	return here, some
}

// tellClients tells the clients of the previous tenure that their connections are gone.
func (n *Node) tellClients(s *service.Runner) {
	known := n.conns.Known(s.No, s.Addresses) // now: in a moment the book has those of the new tenure
	n.conns.LookSoon()
	if len(known) == 0 {
		return
	}
	n.run.Go(func() error {
		err := n.conns.TellClients(n.ctx, known, s.Addresses, func(told int) {
			s.AddStepOf(state.StepNotified, api.Counted(int64(told), "client connection")+" reset", "so that clients reconnect immediately")
		})
		if err != nil {
			n.log.Warn("cannot reset all client connections of the previous active node", "service", s.Name, "err", err)
		}
		s.RecordSteps() // what the open has not recorded yet
		return nil
	})
}
