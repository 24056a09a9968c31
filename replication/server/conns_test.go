package server

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/nstest"
)

// tlsNode is a volume server without data that authenticates connections.
type tlsNode struct {
	*Server
	t      *testing.T
	eng    *twin
	closed chan uint64
}

// withTLSNodes runs the members 1 and 2. The first is active, and both are in sync.
func withTLSNodes(t *testing.T, test func(t *testing.T, a, b *tlsNode, f cluster.Facts)) {
	t.Setenv("TMPDIR", nstest.MemoryDir(t))
	synctest.Test(t, func(t *testing.T) {
		ca, f := authority(t), granted(1)
		f.InSync, f.Peers = cluster.SetOf(1, 2), make([]cluster.Peer, 2)
		var nodes []*tlsNode
		for i, name := range []string{"a", "b"} {
			dir, id := member(t, ca, name)
			f.Peers[i] = cluster.Peer{Run: cluster.Run{Member: cluster.MemberNo(i + 1), Inc: 1}, ID: id, Name: name}
			n := &tlsNode{t: t, closed: make(chan uint64, 100)}
			n.Server, n.eng, _ = serveTwin(t, Config{Events: Events{Closed: func(id uint64) { n.closed <- id }},
				Start: Start{Service: "db", No: 7, PKI: dir, Cluster: ca.ClusterID, Self: f.Peers[i].Run, Facts: f}})
			nodes = append(nodes, n)
		}
		for _, n := range nodes {
			noErr(t, errOf(n.begin(t.Context())))
			n.embedded = n.eng.h
		}
		test(t, nodes[0], nodes[1], f)
	})
}

// give passes one end of a new connection, and returns the other.
func (n *tlsNode) give(k Conn) *memConn {
	c, other := memPipe()
	n.t.Cleanup(func() { other.Close() })
	noErr(n.t, n.Give(k, c))
	synctest.Wait()
	return other
}

// greet returns the result of a handshake that n begins.
func (n *tlsNode) greet(k Conn, other *tlsNode) error {
	synctest.Wait()
	defer synctest.Wait()
	return n.eng.h.conns.greet(k, other.give(Conn{Incoming: true}))
}

func (n *tlsNode) wantCounts(open int, done, refused uint64) {
	n.t.Helper()
	synctest.Wait()
	st, err := n.Status(n.t.Context())
	noErr(n.t, err)
	wantEqual(n.t, "open, done and refused", []any{st.Conns, st.Handshakes, st.Refused}, []any{open, done, refused})
}

func TestConnectionsEndWithTheirPathOrWhenTheReplicaLeavesTheInSyncSet(t *testing.T) {
	withTLSNodes(t, func(t *testing.T, a, b *tlsNode, f cluster.Facts) {
		var ends []*memConn
		for i, ch := range []link.Channel{"", link.Memory} {
			ends = append(ends, a.give(Conn{ID: uint64(i + 1), Peer: 2, Channel: ch}))
			noErr(t, b.Give(Conn{Incoming: true}, ends[i]))
			wantEqual(t, "channel", (<-b.eng.conns).(*streamConn).ch, cmp.Or(ch, link.Stream))
		}
		a.wantCounts(2, 2, 0)
		a.Down(1)
		wantEqual(t, "closed", []bool{ends[0].peerClosed(), ends[1].peerClosed()}, []bool{true, false})
		wantErr(t, (<-a.eng.conns).Close(), "closed")
		wantEqual(t, "the reported connection", <-a.closed, 1)
		a.wantCounts(1, 2, 0)
		f.InSync = cluster.SetOf(1)
		a.SetFacts(f)
		wantEqual(t, "closed", ends[1].peerClosed(), true)
	})
}

func TestConnectionsEndWhenTheActiveNodeContinuesAlone(t *testing.T) {
	withTLSNodes(t, func(t *testing.T, a, b *tlsNode, f cluster.Facts) {
		end := a.give(Conn{ID: 1, Peer: 2})
		noErr(t, b.Give(Conn{Incoming: true}, end))
		a.wantCounts(1, 1, 0)
		f.Sticky, f.Alone = true, f.Gen+1
		a.SetFacts(f)
		wantEqual(t, "closed", end.peerClosed(), true)
	})
}

func TestClosingAConnectionDoesNotWaitForThePeer(t *testing.T) {
	withTLSNodes(t, func(t *testing.T, a, b *tlsNode, _ cluster.Facts) {
		near, far := net.Pipe() // it has no buffer, like a socket that is full
		defer far.Close()
		go b.eng.h.conns.greet(Conn{Incoming: true}, far)
		noErr(t, a.eng.h.conns.greet(Conn{Peer: 2}, near))
		began := time.Now()
		(<-a.eng.conns).Close()
		wantEqual(t, "duration", time.Since(began), time.Duration(0))
	})
}

func TestAHandshakeVerifiesThePeerAndTheChannel(t *testing.T) {
	withTLSNodes(t, func(t *testing.T, a, b *tlsNode, f cluster.Facts) {
		wantErr(t, a.greet(Conn{Peer: 3}, b), "connected to b instead")
		wantErr(t, a.greet(Conn{Peer: 1}, a), "a is not a replication peer of service db")
		wantErr(t, a.greet(Conn{Peer: 2, ToHost: true}, b), "has moved to this site")
		wantErr(t, errOf(a.eng.h.conns.verify(Conn{ToHost: true}, nil, tls.ConnectionState{})), "has moved to this site")
		wantReported(t, "^open", func() error { return a.eng.h.conns.greet(Conn{}, nil) })

		identity, err := pki.LoadIdentity(b.cfg.Start.PKI)
		noErr(t, err)
		c, other := memPipe()
		defer c.Close()
		defer other.Close()
		go tls.Server(other, &tls.Config{Certificates: []tls.Certificate{identity.TLS()}}).Handshake()
		wantErr(t, a.eng.h.conns.greet(Conn{Peer: 2}, c), `negotiated channel "", expected stream`)

		cert, err := x509.ParseCertificate(identity.TLS().Certificate[0])
		noErr(t, err)
		f.LogTime = cert.NotAfter.Add(24 * time.Hour).UnixMilli()
		a.SetFacts(f)
		wantErr(t, a.greet(Conn{Peer: 2}, b), "expired")
		wantEqual(t, "accepted connections", len(a.eng.conns), 0)

		f.Peers[1].Serial = pki.Serial(cert) // the certificate that the log names stays valid
		own := a.cfg.Start
		a.SetFacts(cluster.Facts{Source: &cluster.Source{Cluster: own.Cluster, PKI: own.PKI, Self: own.Self, Facts: f}})
		noErr(t, a.greet(Conn{Peer: 2, ToHost: true}, b))
		wantEqual(t, "channel", (<-a.eng.conns).(*streamConn).ch, link.Site)
	})
}

func TestOnlyARecentUnansweredHandshakeSuggestsAnMTUProblem(t *testing.T) {
	withTLSNodes(t, func(t *testing.T, a, _ *tlsNode, _ cluster.Facts) {
		c := a.eng.h.conns
		dial := func(silentFor time.Duration) string {
			other := a.give(Conn{ID: 5, Peer: 2})
			pass(silentFor)
			other.Close()
			wantEqual(t, "the reported connection", <-a.closed, 5)
			wantEqual(t, "closed", other.peerClosed(), true)
			return c.silence(2)
		}
		wantText(t, dial(2*noAnswer), "MTU problem with: ping -M do -s 1472 127.0.0.1")
		wantText(t, c.silence(3), "")
		wantText(t, dial(0), "")
		wantText(t, dial(handshakeTimeout), "MTU")
		pass(muteFor + time.Second)
		wantText(t, c.silence(2), "")
		a.wantCounts(0, 0, 3)
	})
}

func TestHandshakesAndConnectionsAreLimited(t *testing.T) {
	withTLSNodes(t, func(t *testing.T, a, _ *tlsNode, _ cluster.Facts) {
		c, first := memPipe()
		defer first.Close()
		c.from = netip.MustParseAddr("127.0.0.2")
		noErr(t, a.Give(Conn{Incoming: true}, c))
		ends := []*memConn{first}
		for range maxHandshakes {
			ends = append(ends, a.give(Conn{Incoming: true}))
		}
		for i, end := range ends { // the oldest from the busiest address gives way
			wantEqual(t, fmt.Sprint("connection ", i, " is closed"), end.peerClosed(), i == 1)
		}
		for range maxConns {
			a.eng.h.conns.open[new(streamConn)] = struct{}{}
		}
		wantEqual(t, "closed", a.give(Conn{Incoming: true}).peerClosed(), true)
		a.wantCounts(maxConns, 0, 2)
		wantEqual(t, "reports of incoming connections", len(a.closed), 0)
	})
}

func TestOnlyTCPConnectionsArePassedAndDroppingResetsThem(t *testing.T) {
	wantNoLeaks(t)
	wantErr(t, errOf(tcpOf(fileWith(t, "")[0])), "non-socket")
	ours, local, err := pair()
	noErr(t, err)
	ours.close()
	wantErr(t, errOf(tcpOf(local)), "not a TCP connection")

	s := new(Server)
	dialed, accepted := tcpPair(t)
	defer accepted.Close()
	noErr(t, s.Give(Conn{}, dialed))
	wantErr(t, s.Give(Conn{}, dialed), "closed")
	c, err := tcpOf(s.queue[0].files[0])
	noErr(t, err)
	drop(c)
	within(t, "the peer has received a reset", func() bool { return errOf(accepted.Write(nil)) != nil })

	s.gone = true
	wantEqual(t, "Give after the exit", s.Give(Conn{}, accepted), ErrGone)
}
