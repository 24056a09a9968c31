package data

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// dialer answers each dial after a second with an unconnected socket, which can be passed to a volume server.
type dialer struct {
	sockets.Network
	r *rig
}

func (d dialer) Dial(ctx context.Context, _ net.Dialer, _ string) (net.Conn, error) {
	var fault string
	d.r.set(func() { d.r.requests, fault = append(d.r.requests, "dial"), d.r.faults["dial"] })
	if fault == hangs {
		<-ctx.Done()
	}
	if time.Sleep(time.Second); fault != "" && fault != "closed" {
		return nil, errors.New(fault)
	}
	c, err := unconnectedSocket()
	if err == nil && fault == "closed" {
		err = c.Close()
	}
	return c, err
}

func unconnectedSocket() (net.Conn, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	return net.FileConn(f)
}

// withNetwork is withRig with a mesh that knows b, and with another site.
func withNetwork(t *testing.T, test func(*rig, *otherSite)) {
	socketstest.Run(t, func(t *testing.T) {
		r, far := newRig(t), &otherSite{changed: make(chan struct{})}
		t.Cleanup(sockets.Simulate(dialer{sockets.Simulated(), r}))
		endpoint, err := link.Listen(link.Config{Listen: []netip.AddrPort{netip.MustParseAddrPort("127.0.7.1:7400")}})
		r.must(err)
		t.Cleanup(endpoint.Close)
		r.mesh, err = endpoint.AddCluster(link.ClusterIdentity{ClusterID: daemontest.ClusterID, Incarnation: 1,
			Self:        link.Peer{ID: cluster.NodeID{1}, Name: "a", Role: cluster.RoleNode},
			Certificate: tls.Certificate{Certificate: [][]byte{{0}}, PrivateKey: pki.NewKey()},
			Verify:      func([]*x509.Certificate) (link.Peer, error) { return link.Peer{}, errors.ErrUnsupported }})
		r.must(err)
		r.mesh.SetPeers([]link.Peer{{ID: cluster.NodeID{2}, Name: "b", Role: cluster.RoleNode,
			Addrs: []netip.AddrPort{netip.MustParseAddrPort("127.0.7.2:7400")}}})
		r.v.Sites = far
		r.run()
		test(r, far)
	})
}

// dial has the server ask twice for a connection, and checks what follows.
func (r *rig) dial(to cluster.MemberNo, ch link.Channel, requests string) {
	r.Helper()
	r.launched.Events.Dial(to, ch)
	r.launched.Events.Dial(to, ch)
	r.pass(time.Second)
	r.want(requests)
}

func TestTheServerGetsOneConnectionPerAttemptAndLearnsOfItsLoss(t *testing.T) {
	withNetwork(t, func(r *rig, _ *otherSite) {
		r.dial(9, link.Stream, "") // a remote node connects to this one
		r.dial(2, link.Stream, "dial conn")
		r.dial(2, link.Stream, "dial conn")
		r.launched.Events.Closed(1)
		for _, fault := range []string{"refused", "closed"} {
			r.inject("dial", fault)
			r.dial(2, link.Stream, "dial")
			r.equal("watched connections", len(r.v.raws), 1)
		}
		r.mesh.SetPeers(nil)
		r.want("down")
		r.restart()
		r.equal("watched connections", len(r.v.raws), 0)
	})
}

func TestShutdownCancelsADialAndWaitsForIt(t *testing.T) {
	withNetwork(t, func(r *rig, _ *otherSite) {
		r.inject("dial", hangs)
		r.dial(2, link.Stream, "dial")
		r.equal("time to exit", timed(r.exit).Truncate(time.Second), time.Second)
	})
}

func TestADisconnectedReplicaRefusesConnectionsEvenAfterARestart(t *testing.T) {
	withRig(t, func(r *rig) {
		c, err := unconnectedSocket()
		r.must(err)
		take := func() error { return r.v.Take(link.Raw{Conn: c}) }
		r.must(r.v.Disconnect(true))
		r.want("start")
		for range 2 {
			r.equal("connection", take(), ErrNotServed)
			r.wantAlarm(alarm.Disconnected, "db")
			r.exit()
			r.want("stop")
			clear(r.alarms)
			r.v = New(r.v.Config)
			r.run()
		}
		r.must(r.v.Disconnect(false))
		r.wantAlarm(nil, "")
		r.must(take())
		r.want("conn")
		r.wantText(take(), "closed")
	})
}

func TestADisconnectCountsOnlyWhenItIsStored(t *testing.T) {
	r := newRig(t)
	disconnect := func() error { return r.v.Disconnect(true) }
	r.wantFault("^rename", disconnect)
	r.wantAlarm(nil, "")
	r.equal("disconnected", r.v.off, false)
	r.must(disconnect())
	r.wantAlarm(alarm.Disconnected, "db")
}

func TestADisconnectEndsWhenTheServiceIsRemoved(t *testing.T) {
	withRig(t, func(r *rig) {
		f := heldBy(2, 2)
		for _, f.Files = range []uint32{1, 3} {
			r.v.SetFacts(f)
			r.restart()
			r.pass(time.Minute)
			r.equal("disconnected", r.v.remember().Off, false)
			r.must(r.v.Disconnect(true))
			r.pass(time.Minute)
		}
	})
}
