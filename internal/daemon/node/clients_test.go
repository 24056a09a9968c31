package node

import (
	"net"
	"net/netip"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/netid/conns"
)

func TestClientsOfThePreviousActiveNodeAreReset(t *testing.T) {
	r, n := onHost(t)
	address := netip.MustParseAddrPort("127.0.9.41:80")
	s := r.idleService(cluster.ServiceSpec{Name: "db", VIPs: []cluster.VIPSpec{{Prefix: netip.PrefixFrom(address.Addr(), 32)}}})
	l, err := r.Listen("exchange")
	r.must(err)
	n.conns = conns.NewExchange(conns.ExchangeConfig{Log: n.log, Listen: func() net.Listener { return l },
		Passed: func() uint64 { return 0 }, Serving: func() ([]conns.Served, bool) { return nil, r.call("scan") != nil }})
	n.run.Go(func() error { return n.conns.Run(n.ctx) })
	previous, err := r.Dial(n.ctx, net.Dialer{}, "exchange")
	r.must(err)
	known := conns.Set{{VIP: address, Client: netip.MustParseAddrPort("127.0.9.42:5000")}}
	r.must(conns.Tell(previous, nil, map[cluster.ServiceNo]conns.Held{s.No: {Service: s.No, Epoch: 1, Conns: known}}))
	eventually(t, "the connection is known", func() bool { return n.conns.Count(s.No) == 1 })

	n.tellClients(s.Runner)
	eventually(t, "the client is reset, and new ones are tracked", func() bool { return n.conns.Told() == 1 && r.took("scan") > 0 })
	n.stop()
	r.must(n.run.Wait())
	r.equal("steps", r.takeSteps(), "[1 client connection reset]")

	clear(n.services)
	n.dir.Identity.NodeID, n.cfg.Simulation = "00000000", new(Simulation) // without systemd
	r.must(n.apply(t.Context(), nil))
	r.equal("connections of a deleted service", n.conns.Count(s.No), 0)
}
