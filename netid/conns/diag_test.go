package conns

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestDestroyEndsEveryConnectionOfTheVIPsAndNoOther(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	client4, server4 := w.connect(vip4) // an IPv6 socket that serves IPv4
	client6, server6 := w.connect(vip6)
	otherClient, otherServer := w.connect(netip.MustParseAddr("10.0.0.1"))
	var only net.Listener
	var udp, free *net.UDPConn
	w.a.MustDo(func() (err error) {
		var e1, e2, e3 error
		only, e1 = net.Listen("tcp4", vip4.String()+":0")
		udp, e2 = net.DialUDP("udp", &net.UDPAddr{IP: vip4.AsSlice()}, &net.UDPAddr{IP: net.IPv4(10, 0, 0, 9), Port: 9})
		free, e3 = net.ListenUDP("udp", &net.UDPAddr{IP: vip6.AsSlice()})
		return errors.Join(e1, e2, e3)
	})
	defer only.Close()
	defer udp.Close()
	defer free.Close()
	if s := w.known(); len(s) != 2 || s[0].Client.String() != client4.LocalAddr().String() || s[1].Client.String() != client6.LocalAddr().String() {
		t.Errorf("known are %v, want those of %v and %v", s, client4.LocalAddr(), client6.LocalAddr())
	}
	w.a.MustDo(func() error {
		n, err := Destroy([]netip.Addr{vip4, vip6, netip.MustParseAddr("fd09::77")})
		if n != 3 {
			t.Errorf("%d sockets destroyed, want 3: two TCP connections and a connected UDP socket", n)
		}
		return err
	})
	for _, p := range []struct{ client, server net.Conn }{{client4, server4}, {client6, server6}} {
		_ = p.server.SetReadDeadline(time.Now().Add(tier.Timeout(time.Second)))
		if _, err := p.server.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) {
			t.Errorf("%v: the server reads %v, want ECONNABORTED", p.server.LocalAddr(), err)
		}
		_ = p.client.SetReadDeadline(time.Now().Add(tier.Timeout(time.Second)))
		if _, err := p.client.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("%v: the client reads %v, want ECONNRESET", p.server.LocalAddr(), err)
		}
	}
	_ = udp.SetReadDeadline(time.Now().Add(tier.Timeout(time.Second)))
	if _, err := udp.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) {
		t.Errorf("the connected UDP socket reads %v, want ECONNABORTED", err)
	}
	if _, err := otherClient.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	_ = otherServer.SetReadDeadline(time.Now().Add(tier.Timeout(time.Second)))
	if _, err := io.ReadFull(otherServer, make([]byte, 1)); err != nil {
		t.Errorf("a connection to another address of the host: %v", err)
	}
	w.client.MustDo(func() error { // the listener has to be alive
		again, err := net.DialTimeout("tcp", only.Addr().String(), tier.Timeout(time.Second))
		if err == nil {
			again.Close()
		}
		return err
	})
}

func TestManyAddressesAreAskedForAtOnce(t *testing.T) {
	ns := nstest.New(t)
	var many []netip.Addr
	a4, a6 := netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("fd01::1")
	for range 400 {
		many = append(many, a4, a6)
		a4, a6 = a4.Next(), a6.Next()
	}
	many = append(many, netip.MustParseAddr("127.0.0.1"))
	ns.MustDo(func() error {
		c, err := net.Dial("udp", "127.0.0.1:9")
		if err != nil {
			return err
		}
		defer c.Close()
		n, err := Destroy(many)
		if n != 1 {
			t.Errorf("%d sockets destroyed, want 1", n)
		}
		return err
	})
}
