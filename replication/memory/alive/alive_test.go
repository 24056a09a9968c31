package alive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// world is two nodes, of which a has the VIPs, and a client.
type world struct {
	t            *testing.T
	a, b, client *nstest.NS
}

var vips = map[string]string{"IPv4": "10.0.0.50/24", "IPv6": "fd00::50/64"}

func newWorld(t *testing.T) *world {
	w := &world{t, nstest.New(t), nstest.New(t), nstest.New(t)}
	nstest.Switch(t, w.a, w.b, w.client)
	for i, h := range []*nstest.NS{w.a, w.b, w.client} {
		h.Addr("eth0", []string{"10.0.0.1/24", "10.0.0.2/24", "10.0.0.9/24"}[i])
		h.Addr("eth0", []string{"fd00::1/64", "fd00::2/64", "fd00::9/64"}[i])
	}
	for _, vip := range vips {
		w.a.Addr("eth0", vip)
	}
	return w
}

// listen is a hot service: it listens on both nodes before they have the address.
func (w *world) listen() (atA, atB net.Listener) {
	w.t.Helper()
	w.a.MustDo(func() (err error) { atA, err = net.Listen("tcp", ":0"); return err })
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	w.b.MustDo(func() (err error) { atB, err = plain.Listen(w.t.Context(), "tcp", atA.Addr().String()); return err })
	w.t.Cleanup(func() { atA.Close(); atB.Close() })
	return atA, atB
}

func (w *world) connect(l net.Listener, vip string) (client, server *net.TCPConn) {
	w.t.Helper()
	at := netip.AddrPortFrom(netip.MustParsePrefix(vip).Addr(), uint16(l.Addr().(*net.TCPAddr).Port))
	w.client.MustDo(func() error {
		c, err := net.DialTimeout("tcp", at.String(), tier.Timeout(5*time.Second))
		if err == nil {
			client = c.(*net.TCPConn)
		}
		return err
	})
	c, err := l.Accept()
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { client.Close(); c.Close() })
	return client, c.(*net.TCPConn)
}

// move gives b the VIP, of which the client hears.
func (w *world) move(vip string) {
	w.t.Helper()
	w.a.DelAddr("eth0", vip)
	w.b.Addr("eth0", vip)
	n := &netlink.Neigh{LinkIndex: w.client.LinkByName("eth0").Attrs().Index, State: netlink.NUD_PERMANENT, IP: netip.MustParsePrefix(vip).Addr().AsSlice(),
		HardwareAddr: w.b.LinkByName("eth0").Attrs().HardwareAddr}
	if err := w.client.Netlink().NeighSet(n); err != nil {
		w.t.Fatal(err)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stop takes a connection's state off a, and restore brings it to b.
func (w *world) stop(c *net.TCPConn) (s *Stopped) {
	w.t.Helper()
	w.a.MustDo(func() (err error) { s, err = Stop(c); return err })
	return s
}

func (w *world) restore(state []byte) (s *Stopped) {
	w.t.Helper()
	w.b.MustDo(func() (err error) { s, err = Restore(state); return err })
	return s
}

func (w *world) goOn(at *nstest.NS, s *Stopped) (c *net.TCPConn) {
	w.t.Helper()
	at.MustDo(func() (err error) { c, err = s.Go(); return err })
	w.t.Cleanup(func() { c.Close() })
	return c
}

// pattern is bytes that tell their place.
func pattern(n int) []byte {
	var b []byte
	for i := 0; len(b) < n; i++ {
		b = fmt.Appendf(b, "%07d\n", i)
	}
	return b[:n]
}

// Bytes that nobody had read yet, bytes that the client had not acknowledged, and what it wrote meanwhile: nothing is missing, twice or in another order.
func TestAConnectionMovesWithAllThatIsUnderWay(t *testing.T) {
	for family, vip := range vips {
		t.Run(family, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			l, _ := w.listen()
			client, server := w.connect(l, vip)
			up, down := pattern(300_000), pattern(2_000_000)
			check(t, client.SetReadBuffer(32<<10)) // most of what is sent stays at the server
			check(t, second(client.Write(up[:100_000])))
			read := make([]byte, 10_000)
			check(t, second(io.ReadFull(server, read)))
			sent := fillSendQueue(t, server, down)

			old := w.stop(server)
			t.Logf("%+v", old.state.numbers)
			if old.state.Sending == 0 || old.state.Unsent == 0 || old.state.Received == 0 {
				t.Errorf("the queues are not what this test is for: %+v", old.state.numbers)
			}
			check(t, second(client.Write(up[100_000:200_000]))) // nobody takes this
			s := w.restore(old.State())
			w.move(vip)
			check(t, old.Discard())
			moved := w.goOn(w.b, s)

			errs := make(chan error, 3)
			go func() { errs <- second(client.Write(up[200_000:])) }()
			go func() { errs <- second(moved.Write(down[sent:])) }()
			go func() {
				got := make([]byte, len(down))
				_, err := io.ReadFull(client, got)
				if err == nil && !bytes.Equal(got, down) {
					err = errors.New("the client has read something else than was sent")
				}
				errs <- err
			}()
			for _, c := range []*net.TCPConn{client, moved} {
				_ = c.SetDeadline(time.Now().Add(tier.Timeout(10 * time.Second)))
			}
			rest := make([]byte, len(up)-len(read))
			if _, err := io.ReadFull(moved, rest); err != nil || !bytes.Equal(slices.Concat(read, rest), up) {
				t.Errorf("the service has read something else than was sent: %v", err)
			}
			for range 3 {
				if err := <-errs; err != nil {
					t.Error(err)
				}
			}
			moved.Close()
			if _, err := client.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("the end of the connection: %v", err)
			}
		})
	}
}

func second[A any](_ A, err error) error { return err }

// fillSendQueue writes more of data than fits in the client's receive buffer, and returns that amount.
func fillSendQueue(t *testing.T, server *net.TCPConn, data []byte) int {
	t.Helper()
	const n = 400_000
	check(t, (&Stopped{conn: server}).control(func(fd int) error {
		return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 2*n)
	}))
	check(t, server.SetWriteDeadline(time.Now().Add(tier.Timeout(10*time.Second))))
	check(t, second(server.Write(data[:n])))
	return n
}

func TestDataThatTheKernelOnlyMarksAsSentIsSavedAsUnsent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.listen()
	client, server := w.connect(l, vips["IPv4"])
	check(t, client.SetReadBuffer(32<<10))
	check(t, client.SetReadDeadline(time.Now().Add(tier.Timeout(10*time.Second))))
	down := pattern(2_000_000)
	got := make([]byte, fillSendQueue(t, server, down))
	var old *Stopped
	w.a.MustDo(func() (err error) { old, err = hush(server); return err })
	const early = 100_000 // exceeds the client's buffer, so some of it is transmitted now
	check(t, second(io.ReadFull(client, got[:early])))

	// Setting TCP_NODELAY makes the kernel try to transmit, as its pacing timer can at any moment.
	check(t, old.control(func(fd int) error { return second(peek(fd, sendQueue, 0)) }))
	check(t, server.SetNoDelay(true))
	w.a.MustDo(old.stop)
	if n := int(old.state.Unsent); n == 0 || n > len(got)-early {
		t.Fatalf("%d bytes are saved as unsent, want 1 to %d", n, len(got)-early)
	}

	s := w.restore(old.State())
	w.move(vips["IPv4"])
	check(t, old.Discard())
	w.goOn(w.b, s)
	check(t, second(io.ReadFull(client, got[early:])))
	if !bytes.HasPrefix(down, got) {
		t.Error("the client did not receive the data that was written")
	}
}

func TestAConnectionResumesAfterTheOldNodeRetransmitsIntoAClosedWindow(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.listen()
	client, server := w.connect(l, vips["IPv4"])
	deadline := time.Now().Add(tier.Timeout(10 * time.Second))
	check(t, client.SetReadDeadline(deadline))
	down := pattern(2_000_000)
	got := make([]byte, fillSendQueue(t, server, down))
	for closed := false; !closed; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the client's window did not close")
		}
		check(t, (&Stopped{conn: server}).control(func(fd int) error {
			info, err := unix.GetsockoptTCPInfo(fd, unix.SOL_TCP, unix.TCP_INFO)
			closed = err == nil && info.Snd_wnd == 0 && info.Unacked == 0
			return err
		}))
	}
	old := w.stop(server)

	// The kernel marks the queue as sent. Its retransmission timer then delivers data that was saved as unsent.
	check(t, server.SetNoDelay(true))
	early := len(got) - int(old.state.Unsent) + 1
	check(t, second(io.ReadFull(client, got[:early])))

	s := w.restore(old.State())
	w.move(vips["IPv4"])
	check(t, old.Discard())
	w.goOn(w.b, s)
	check(t, second(io.ReadFull(client, got[early:])))
	if !bytes.HasPrefix(down, got) {
		t.Error("the client did not receive the data that was written")
	}
}

// Between the moment in which the client is asked to be silent and the stop, what it reads makes room, and the kernel hears so: what it sends then has left, and only that.
func TestWhatTheClientReadsJustBeforeTheStopWasSent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.listen()
	client, server := w.connect(l, vips["IPv4"])
	check(t, client.SetReadBuffer(32<<10))
	down := pattern(2_000_000)
	fillSendQueue(t, server, down)
	var s *Stopped
	w.a.MustDo(func() (err error) { s, err = hush(server); return err })
	got := make([]byte, 100_000) // more than it had room for
	check(t, client.SetReadDeadline(time.Now().Add(tier.Timeout(5*time.Second))))
	if n, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, down[:n]) {
		t.Errorf("the client read %d bytes, which must be what was sent: %v", n, err)
	}
	w.a.MustDo(s.stop)
	if s.state.Unsent == 0 {
		t.Errorf("what never left counts as sent: %+v", s.state.numbers)
	}
}

// The client writes a line and waits for the answer, all the time.
func TestADialogueGoesOnThroughAMove(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.listen()
	client, server := w.connect(l, vips["IPv4"])
	serve := func(c *net.TCPConn) chan struct{} {
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = io.Copy(c, onlyReader{c})
		}()
		return ended
	}
	ended := serve(server)
	stop, result := make(chan struct{}), make(chan error, 1)
	var longest time.Duration
	n := 0
	go func() {
		r := bufio.NewReader(client)
		for ; ; n++ {
			select {
			case <-stop:
				result <- nil
				return
			default:
			}
			began := time.Now()
			_ = client.SetDeadline(began.Add(tier.Timeout(5 * time.Second)))
			want := fmt.Sprintln("question", n)
			_, err := io.WriteString(client, want)
			if err == nil {
				var got string
				if got, err = r.ReadString('\n'); err == nil && got != want {
					err = fmt.Errorf("answer %q to %q", got, want)
				}
			}
			if err != nil {
				result <- err
				return
			}
			longest = max(longest, time.Since(began))
		}
	}()
	time.Sleep(100 * time.Millisecond) // of dialogue
	_ = server.SetReadDeadline(time.Unix(1, 0))
	<-ended
	_ = server.SetReadDeadline(time.Time{})
	began := time.Now()
	old := w.stop(server)
	s := w.restore(old.State())
	moving := time.Since(began)
	w.move(vips["IPv4"])
	check(t, old.Discard())
	moved := w.goOn(w.b, s)
	took := time.Since(began)
	serve(moved)
	time.Sleep(500 * time.Millisecond) // of dialogue
	close(stop)
	if err := <-result; err != nil {
		t.Errorf("after %d answers: %v", n, err)
	}
	t.Logf("%d answers, the longest wait %v; stopped and restored in %v, all in %v", n, longest, moving, took)
}

// onlyReader keeps io.Copy from splicing.
type onlyReader struct{ io.Reader }

func TestAMoveThatDoesNotTakePlace(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.listen()
	client, server := w.connect(l, vips["IPv4"])
	s := w.stop(server)
	check(t, second(client.Write([]byte("are you there?"))))
	again := w.goOn(w.a, s)
	_ = again.SetDeadline(time.Now().Add(tier.Timeout(5 * time.Second)))
	check(t, second(io.ReadFull(again, make([]byte, 14))))
}

func TestWhatCannotMoveGoesOnAsItWas(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.listen()
	client, server := w.connect(l, vips["IPv4"])
	check(t, client.CloseWrite())
	check(t, second(io.Copy(io.Discard, server)))
	err := w.a.Do(func() error { return second(Stop(server)) })
	if t.Log(err); err == nil {
		t.Error("a connection that the client has closed was stopped")
	}
	check(t, second(server.Write([]byte("bye"))))
	_ = client.SetDeadline(time.Now().Add(tier.Timeout(5 * time.Second)))
	check(t, second(io.ReadFull(client, make([]byte, 3))))
}

func TestAStateThatWasCutOrChangedIsRefused(t *testing.T) {
	s := state{local: netip.MustParseAddrPort("10.0.0.50:80"), remote: netip.MustParseAddrPort("[fd00::9]:1024"), in: []byte("abc"), out: []byte("defg")}
	s.Received, s.Sending, s.MSS = 3, 4, 1460
	good := s.append(nil)
	var again state
	if err := again.parse(good); err != nil || !again.same(&s) || string(again.in)+string(again.out) != "abcdefg" {
		t.Fatalf("%+v became %+v: %v", s, again, err)
	}
	for n := range good {
		if again.parse(good[:n]) == nil {
			t.Errorf("the first %d of %d bytes were taken", n, len(good))
		}
	}
	if _, err := Restore(append(good, 0)); err == nil {
		t.Error("a byte too many was taken")
	}
}

// What has no room stays, and goes on where it is.
func TestSeveralMoveInOnePieceOfMemory(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, _ := w.listen()
	var clients, servers []*net.TCPConn
	for range 4 {
		c, s := w.connect(l, vips["IPv4"])
		clients, servers = append(clients, c), append(servers, s)
	}
	check(t, second(clients[3].Write(pattern(5000)))) // has no room
	memory := pattern(4096)                           // of something else, before
	var stopped, moved []*Stopped
	err := w.a.Do(func() (err error) { stopped, err = StopAll(memory, servers); return err })
	if t.Log(err); err == nil || len(stopped) != 3 {
		t.Fatalf("%d connections were stopped, want 3 and an error for the other: %v", len(stopped), err)
	}
	w.b.MustDo(func() (err error) { moved, err = RestoreAll(memory); return err })
	if len(moved) != 3 {
		t.Fatalf("%d connections were restored, want 3", len(moved))
	}
	check(t, second(io.ReadFull(servers[3], make([]byte, 5000))))
	w.move(vips["IPv4"])
	for i, s := range moved {
		check(t, stopped[i].Discard())
		c := w.goOn(w.b, s)
		_ = clients[i].SetDeadline(time.Now().Add(tier.Timeout(5 * time.Second)))
		check(t, second(fmt.Fprint(c, i)))
		b := make([]byte, 1)
		if _, err := io.ReadFull(clients[i], b); err != nil || string(b) != fmt.Sprint(i) {
			t.Errorf("client %d has read %q: %v", i, b, err)
		}
	}
	w.b.MustDo(func() error {
		none, err := RestoreAll(make([]byte, 4096))
		if len(none) != 0 {
			t.Errorf("%d connections came out of zeros", len(none))
		}
		return err
	})
}

// The address may come before the application has restored what was handed to it.
func TestAConnectionThatIsRestoredLateIsNotReset(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l, there := w.listen()
	client, server := w.connect(l, vips["IPv4"])
	release, err := Hold(there.(*net.TCPListener))
	check(t, err)
	old := w.stop(server)
	w.move(vips["IPv4"])
	check(t, second(client.Write([]byte("hello")))) // the kernel asks whether there is room, 200 ms later
	time.Sleep(500 * time.Millisecond)              // and b has nothing that could answer
	s := w.restore(old.State())
	check(t, release())
	moved := w.goOn(w.b, s)
	_ = moved.SetDeadline(time.Now().Add(tier.Timeout(5 * time.Second)))
	check(t, second(io.ReadFull(moved, make([]byte, 5))))
	w.connect(there, vips["IPv4"]) // and new ones are taken again
}
