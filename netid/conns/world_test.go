package conns

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

var (
	vip4 = netip.MustParseAddr("10.0.0.50")
	vip6 = netip.MustParseAddr("fd00::50")
	vips = []netip.Addr{vip4, vip6}
)

// world is two nodes and a client on a switch. The VIPs are at a, and both nodes have a service that listens on every address.
type world struct {
	t               *testing.T
	a, b, client    *nstest.NS
	atA, atB        net.Listener
	port            int
	accepted, there chan net.Conn // by a's service and by b's
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, a: nstest.New(t), b: nstest.New(t), client: nstest.New(t), accepted: make(chan net.Conn, 64), there: make(chan net.Conn, 64)}
	nstest.Switch(t, w.a, w.b, w.client)
	for i, h := range []*nstest.NS{w.a, w.b, w.client} {
		h.Addr("eth0", []string{"10.0.0.1/24", "10.0.0.2/24", "10.0.0.9/24"}[i])
		h.Addr("eth0", []string{"fd00::1/64", "fd00::2/64", "fd00::9/64"}[i])
	}
	w.a.Addr("eth0", vip4.String()+"/24")
	w.a.Addr("eth0", vip6.String()+"/64")
	w.atA = w.listen(w.a, ":0", w.accepted)
	w.port = w.atA.Addr().(*net.TCPAddr).Port
	w.atB = w.listen(w.b, w.atA.Addr().String(), w.there)
	return w
}

func (w *world) listen(at *nstest.NS, addr string, accepted chan net.Conn) (l net.Listener) {
	at.MustDo(func() (err error) { l, err = net.Listen("tcp", addr); return err })
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	w.t.Cleanup(func() { l.Close(); <-ended })
	return l
}

// connect returns both ends of a connection with a VIP.
func (w *world) connect(vip netip.Addr) (client, server *net.TCPConn) {
	w.t.Helper()
	w.client.MustDo(func() error {
		c, err := net.DialTimeout("tcp", netip.AddrPortFrom(vip, uint16(w.port)).String(), tier.Timeout(5*time.Second))
		if err == nil {
			client = c.(*net.TCPConn)
		}
		return err
	})
	server = (<-w.accepted).(*net.TCPConn)
	w.t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

// known is what a has told of its connections.
func (w *world) known() (s Set) {
	w.t.Helper()
	w.a.MustDo(func() (err error) { s, err = List(vips); return err })
	return s
}

// takeover lets a die without a word, and b have the VIPs, of which the client knows.
func (w *world) takeover() {
	w.t.Helper()
	w.a.Down("eth0")
	w.b.Addr("eth0", vip4.String()+"/24")
	w.b.Addr("eth0", vip6.String()+"/64")
	mac := w.b.LinkByName("eth0").Attrs().HardwareAddr
	for _, vip := range vips {
		n := &netlink.Neigh{LinkIndex: w.client.LinkByName("eth0").Attrs().Index, State: netlink.NUD_PERMANENT, IP: vip.AsSlice(), HardwareAddr: mac}
		if err := w.client.Netlink().NeighSet(n); err != nil {
			w.t.Fatal(err)
		}
	}
}

// info is struct tcp_info of one end.
func info(t *testing.T, c *net.TCPConn) (i *unix.TCPInfo) {
	t.Helper()
	raw, err := c.SyscallConn()
	if err == nil {
		e := raw.Control(func(fd uintptr) { i, err = unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO) })
		if e != nil {
			err = e
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return i
}
