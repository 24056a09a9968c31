package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/replication/memory/socket"
)

// What others can make this process do with connections.
const (
	maxHandshakes    = 8  // at once: one more takes the place of a silent one, see crowded
	maxConns         = 64 // open
	handshakeTimeout = 3 * time.Second
)

// conns makes authenticated connections of the descriptors that the daemon passes.
type conns struct {
	h *host

	mu         sync.Mutex
	open       map[*streamConn]struct{}
	handshakes []*greeting // the oldest first
	done       uint64
	refused    uint64
	mute       map[cluster.MemberNo]unanswered // whose last connection that was made here got no answer
}

// unanswered is a handshake that got no answer.
type unanswered struct {
	from netip.Addr
	at   time.Time
}

// greeting is a handshake that is under way.
type greeting struct {
	from netip.Addr
	raw  net.Conn
}

// streamConn is a connection after TLS, which the daemon is told the end of.
type streamConn struct {
	net.Conn
	c     *conns
	id    uint64
	peer  cluster.MemberNo
	ch    link.Channel
	raw   net.Conn
	eager net.Conn // on raw, below TLS
	once  sync.Once
}

func newConns(h *host) (*conns, error) {
	if _, err := pki.LoadIdentity(h.start.PKI); err != nil {
		return nil, err
	}
	return &conns{h: h, open: map[*streamConn]struct{}{}, mute: map[cluster.MemberNo]unanswered{}}, nil
}

func (c *conns) counts() (open int, done, refused uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open), c.done, c.refused
}

// take does the handshake of a passed connection on a goroutine of its own.
func (c *conns) take(m message) {
	if m.Conn != nil {
		if raw, ok := c.h.passed.LoadAndDelete(m.Conn.Embedded); ok {
			c.add(*m.Conn, raw.(net.Conn))
			return
		}
	}
	if m.Conn == nil || len(m.files) != 1 {
		closeAll(m.files)
		return
	}
	raw, err := tcpOf(m.files[0])
	if err != nil {
		c.h.log.Debug("cannot use a connection passed by the daemon", "err", err)
		return
	}
	c.add(*m.Conn, raw)
}

// add starts the handshake on a connection.
func (c *conns) add(k Conn, raw net.Conn) {
	c.mu.Lock()
	if len(c.open) >= maxConns {
		c.refused++
		c.mu.Unlock()
		c.over(k, raw)
		return
	}
	g := &greeting{raw: raw}
	if a, ok := raw.RemoteAddr().(*net.TCPAddr); ok {
		g.from = a.AddrPort().Addr().Unmap()
	}
	c.handshakes = append(c.handshakes, g)
	if len(c.handshakes) > maxHandshakes {
		i := crowded(c.handshakes)
		drop(c.handshakes[i].raw) // its own goroutine tells the rest
		c.handshakes = slices.Delete(c.handshakes, i, i+1)
	}
	c.mu.Unlock()
	c.h.wg.Go(func() {
		begun := time.Now()
		err := c.greet(k, raw)
		c.mu.Lock()
		if !k.Incoming && !k.ToHost {
			delete(c.mute, k.Peer)
			if err != nil && time.Since(begun) > noAnswer {
				c.mute[k.Peer] = unanswered{g.from, time.Now()}
			}
		}
		c.handshakes = slices.DeleteFunc(c.handshakes, func(x *greeting) bool { return x == g })
		if err != nil {
			c.refused++
		} else {
			c.done++
		}
		c.mu.Unlock()
		if err != nil {
			c.h.log.Info("cannot establish a replication connection", "incoming", k.Incoming, "remote", raw.RemoteAddr(), "err", err)
			c.over(k, raw)
		}
	})
}

const (
	// noAnswer is how long a handshake lasts that got no answer. One that is refused, because nobody serves the copy there, takes milliseconds.
	noAnswer = time.Second
	// muteFor is how long one that got none says something of the network. The next is tried long before that, unless no connection can be made any more.
	muteFor = 5 * handshakeTimeout
)

// silence says what may be wrong where connections to a member are made and get no answer; "": they do. A network that loses packets of full size lets a
// connection be made and beats pass, and nothing else.
func (c *conns) silence(m cluster.MemberNo) string {
	if c == nil { // connections are made by others here
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.mute[m]
	if time.Since(last.at) > muteFor {
		return ""
	}
	return fmt.Sprintf("it accepts connections but does not respond; check for an MTU problem with: ping -M do -s 1472 %v", last.from)
}

// crowded is the oldest handshake from the address that has the most. A member's own takes milliseconds; so whoever opens connections and says nothing keeps nobody out but himself.
func crowded(all []*greeting) (oldest int) {
	count := map[netip.Addr]int{}
	for _, g := range all {
		count[g.from]++
	}
	for i, g := range all {
		if count[g.from] > count[all[oldest].from] {
			oldest = i
		}
	}
	return oldest
}

// over closes a connection that came to nothing.
func (c *conns) over(k Conn, raw net.Conn) {
	drop(raw)
	if k.ID != 0 {
		c.h.event(message{Kind: kindClosed, Conn: &Conn{ID: k.ID}})
	}
}

// drop ends a connection without waiting for what was not sent.
func drop(c net.Conn) {
	if s, ok := c.(*socket.Conn); ok {
		s.Control(func(fd uintptr) {
			unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		})
	}
	c.Close()
}

func tcpOf(f *os.File) (*socket.Conn, error) {
	defer f.Close()
	nc, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	raw, ok := nc.(*net.TCPConn)
	if !ok {
		nc.Close()
		return nil, errors.New("the passed file descriptor is not a TCP connection")
	}
	raw.SetNoDelay(true)
	return socket.Take(raw) // who waits for an acknowledgement waits for microseconds
}

func (c *conns) greet(k Conn, raw net.Conn) error {
	ctx, cancel := context.WithTimeout(c.h.ctx, handshakeTimeout)
	defer cancel()
	in, err := c.clusterOf(k)
	if err != nil {
		return err
	}
	cert, err := pki.LoadIdentity(in.PKI) // anew each time: it may have been renewed
	if err != nil {
		return err
	}
	var who cluster.Peer
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert.TLS()}, SessionTicketsDisabled: true}
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		p, err := c.verify(k, cert, s)
		if err == nil && !k.Incoming && p.Member != k.Peer {
			err = fmt.Errorf("connected to %s instead of the expected member", p.Name)
		}
		who = p
		return err
	}
	var tc *tls.Conn
	eager := raw
	if s, ok := raw.(*socket.Conn); ok {
		eager = socket.NewEager(s)
	}
	if k.Incoming {
		cfg.ClientAuth = tls.RequireAnyClientCert
		cfg.NextProtos = []string{string(link.Stream), string(link.Memory)}
		tc = tls.Server(link.Unread(eager, k.First), cfg)
	} else {
		cfg.InsecureSkipVerify = true // names are URIs: verified by VerifyConnection
		cfg.ServerName = in.Cluster
		cfg.NextProtos = []string{string(k.channel()), link.ServiceProto(k.channel(), in.No)}
		tc = tls.Client(eager, cfg)
	}
	if err := tc.HandshakeContext(ctx); err != nil {
		return err
	}
	ch := link.Channel(tc.ConnectionState().NegotiatedProtocol)
	if ch != link.Stream && ch != link.Memory || !k.Incoming && ch != k.channel() {
		return fmt.Errorf("the peer negotiated channel %q, expected %s", ch, k.channel())
	}
	if k.ToHost {
		ch = link.Site
	}
	s := &streamConn{Conn: tc, c: c, id: k.ID, peer: who.Member, ch: ch, raw: raw, eager: eager}
	c.mu.Lock()
	c.open[s] = struct{}{}
	c.mu.Unlock()
	c.h.eng.AddConn(who.Member, s, ch)
	return nil
}

func (k *Conn) channel() link.Channel {
	if k.Channel == "" {
		return link.Stream
	}
	return k.Channel
}

// clusterOf is the cluster in which a connection is made, and who this node is there.
func (c *conns) clusterOf(k Conn) (*cluster.Source, error) {
	f, s := c.h.Facts(), &c.h.start
	switch {
	case !k.ToHost:
		return &cluster.Source{Cluster: s.Cluster, PKI: s.PKI, No: s.No, Self: s.Self, Facts: f}, nil
	case f.Source == nil:
		return nil, errors.New("the service has moved to this site in the meantime")
	}
	return f.Source, nil
}

// verify says which node of the service is at the other end.
func (c *conns) verify(k Conn, cert *pki.Identity, s tls.ConnectionState) (cluster.Peer, error) {
	in, err := c.clusterOf(k)
	if err != nil {
		return cluster.Peer{}, err
	}
	f := &in.Facts
	v := pki.Verifier{ClusterID: in.Cluster, Roots: cert.CAs, Now: func() time.Time {
		if at := time.UnixMilli(f.LogTime); at.After(time.Now()) {
			return at // never earlier than the newest entry of the log
		}
		return time.Now()
	}, Known: func(s pki.Subject) string {
		for _, p := range f.Peers {
			if p.ID == s.ID {
				return p.Serial
			}
		}
		return ""
	}}
	who, err := v.Verify(s.PeerCertificates, cluster.RoleNode, cluster.RoleGuest)
	if err != nil {
		return cluster.Peer{}, err
	}
	for _, p := range f.Peers {
		if p.ID == who.ID && p.Name == who.Name && p.Member != in.Self.Member {
			return p, nil
		}
	}
	return cluster.Peer{}, fmt.Errorf("%s is not a replication peer of service %s", who.Name, c.h.start.Service)
}

// down gives a dialled connection up.
func (c *conns) down(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.open {
		if s.id == id && id != 0 {
			drop(s.raw) // readers and writers return, and close it
		}
	}
}

// left gives up the connections to copies that the log no longer calls in sync: one that does not take what is sent would hold the others' writes
// back until its time is over. It connects again, and catches up.
func (c *conns) left(out cluster.MemberSet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.open {
		if out.Has(s.peer) {
			drop(s.raw)
		}
	}
}

// Close ends the connection; the daemon's copy of the descriptor is gone already. It sends no TLS close_notify, for which
// crypto/tls would wait 5 s if the peer is unreachable and the socket is full. Writers may be waiting for the caller.
func (s *streamConn) Close() error {
	err := s.eager.Close()
	s.once.Do(func() {
		s.c.mu.Lock()
		delete(s.c.open, s)
		s.c.mu.Unlock()
		if s.id != 0 {
			s.c.h.event(message{Kind: kindClosed, Conn: &Conn{ID: s.id}})
		}
	})
	return err
}

// NetConn is the TCP connection below.
func (s *streamConn) NetConn() net.Conn { return s.eager }
