package alive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Of include/uapi/linux/tcp.h.
const (
	noQueue, recvQueue, sendQueue = 0, 1, 2 // TCP_NO_QUEUE, TCP_RECV_QUEUE, TCP_SEND_QUEUE

	optTimestamps, optSACK, optScale = 1, 2, 4 // tcpi_options

	kindMSS, kindScale, kindSACK, kindTimestamps = 2, 3, 4, 8 // struct tcp_repair_opt, as on the wire

	sendWindow, maxWindow = 1, 2 // snd_wnd and max_window in struct tcp_repair_window
)

// A state is: magic, the numbers, two addresses with ports (family 4 or 6 before), the received bytes, the sent ones. Big endian. The window is in the order of struct tcp_repair_window.
type numbers struct {
	MSS               uint32
	Options           uint8
	SendScale         uint8
	RecvScale         uint8
	_                 uint8
	Timestamp         uint32 // of the next segment
	SendEnd, RecvEnd  uint32 // sequence numbers behind the queues
	Unsent            uint32 // how many of the bytes to send never left
	Window            [5]uint32
	Received, Sending uint32 // bytes
}

type state struct {
	numbers
	local, remote netip.AddrPort
	in, out       []byte
	initial       *unix.TCPInfo // from before the send queue was first selected; not serialized
}

const (
	magic    = "HANODEC1"
	mostEach = 8 << 20 // bytes in a queue
)

func (s *state) same(o *state) bool {
	a, b := s.numbers, o.numbers
	a.Timestamp, b.Timestamp = 0, 0 // it is a clock
	return a == b && s.local == o.local && s.remote == o.remote && a.MSS != 0
}

// read takes everything off a socket in repair.
func (s *state) read(fd int) error {
	info, err := unix.GetsockoptTCPInfo(fd, unix.SOL_TCP, unix.TCP_INFO)
	if err != nil {
		return err
	}
	if info.State != 1 { // TCP_ESTABLISHED
		return errors.New("the connection is closed or closing; only established connections can be migrated")
	}
	if s.initial == nil {
		s.initial = info
	}
	scales := *(*uint8)(unsafe.Add(unsafe.Pointer(info), 6)) // tcpi_snd_wscale, tcpi_rcv_wscale: bit fields that x/sys leaves out
	s.Options, s.SendScale, s.RecvScale = info.Options&(optTimestamps|optSACK|optScale), scales&15, scales>>4
	if s.local, s.remote, err = ends(fd); err != nil {
		return err
	}
	for _, o := range []struct {
		name int
		into *uint32
	}{{unix.TCP_MAXSEG, &s.MSS}, {unix.TCP_TIMESTAMP, &s.Timestamp}} {
		v, err := unix.GetsockoptInt(fd, unix.SOL_TCP, o.name)
		if err != nil {
			return err
		}
		*o.into = uint32(v)
	}
	if s.Window, err = window(fd); err != nil {
		return err
	}
	return s.queues(fd)
}

func (s *state) queues(fd int) error {
	for _, q := range []struct {
		queue, size int
		end         *uint32
		into        *[]byte
	}{{recvQueue, unix.SIOCINQ, &s.RecvEnd, &s.in}, {sendQueue, unix.SIOCOUTQ, &s.SendEnd, &s.out}} {
		n, err := unix.IoctlGetInt(fd, uint(q.size))
		if err != nil {
			return err
		}
		if n > mostEach {
			return fmt.Errorf("%d bytes are queued on the connection; at most %d can be migrated", n, mostEach)
		}
		if *q.into, err = peek(fd, q.queue, n); err != nil {
			return err
		}
		v, err := unix.GetsockoptInt(fd, unix.SOL_TCP, unix.TCP_QUEUE_SEQ)
		if err != nil {
			return err
		}
		*q.end = uint32(v)
	}
	info, err := unix.GetsockoptTCPInfo(fd, unix.SOL_TCP, unix.TCP_INFO)
	if err != nil {
		return err
	}
	s.Received, s.Sending = uint32(len(s.in)), uint32(len(s.out))
	s.Unsent = min(unsent(s.initial, info), s.Sending)
	return nil
}

// unsent returns a lower bound on the queued bytes that were never transmitted.
//
// While the send queue is selected, an acknowledgment or a timer makes the kernel mark the whole queue as sent without
// transmitting it (see tcp_write_xmit). A connection restored in that state stalls until its retransmission timeout.
// Bytes_sent counts only real transmissions, including retransmissions.
func unsent(initial, now *unix.TCPInfo) uint32 {
	left := int64(initial.Notsent_bytes) - int64(now.Bytes_sent-initial.Bytes_sent)
	return uint32(max(left, int64(now.Notsent_bytes)))
}

func ends(fd int) (local, remote netip.AddrPort, err error) {
	l, e1 := unix.Getsockname(fd)
	r, e2 := unix.Getpeername(fd)
	return addrPort(l), addrPort(r), errors.Join(e1, e2)
}

func addrPort(sa unix.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return netip.AddrPort{}
}

func sockaddr(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}

func window(fd int) (w [5]uint32, err error) {
	size := uint32(unsafe.Sizeof(w))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_TCP, unix.TCP_REPAIR_WINDOW, uintptr(unsafe.Pointer(&w)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return w, errno
	}
	return w, nil
}

// familyOf is the address family, and the option by which a socket may have an address that is not here.
func familyOf(a netip.Addr) (family, level, transparent int) {
	if a.Is6() {
		return unix.AF_INET6, unix.SOL_IPV6, unix.IPV6_TRANSPARENT
	}
	return unix.AF_INET, unix.SOL_IP, unix.IP_TRANSPARENT
}

// socket makes a connection of the state, in repair. Nothing is sent.
func (s *state) socket() (fd int, err error) {
	family, level, transparent := familyOf(s.local.Addr())
	if fd, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_TCP); err != nil {
		return -1, err
	}
	defer func() {
		if err != nil {
			unix.Close(fd)
		}
	}()
	set := func(level, opt, v int) {
		if err == nil {
			err = unix.SetsockoptInt(fd, level, opt, v)
		}
	}
	set(level, transparent, 1) // the address is not here yet
	set(unix.SOL_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_ON)
	set(unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 2*len(s.out)+64<<10)
	set(unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 2*len(s.in)+64<<10)
	set(unix.SOL_TCP, unix.TCP_REPAIR_QUEUE, recvQueue)
	set(unix.SOL_TCP, unix.TCP_QUEUE_SEQ, int(int32(s.RecvEnd-s.Received)))
	set(unix.SOL_TCP, unix.TCP_REPAIR_QUEUE, sendQueue)
	set(unix.SOL_TCP, unix.TCP_QUEUE_SEQ, int(int32(s.SendEnd-s.Sending)))
	for _, step := range []func() error{
		func() error { return unix.Bind(fd, sockaddr(s.local)) },
		func() error { return unix.Connect(fd, sockaddr(s.remote)) },
		func() error {
			return unix.SetsockoptString(fd, unix.SOL_TCP, unix.TCP_REPAIR_OPTIONS, string(s.options()))
		},
		func() error { return unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_TIMESTAMP, int(int32(s.Timestamp))) },
		func() error { return fill(fd, recvQueue, s.in) },
		func() error { return fill(fd, sendQueue, s.out[:s.Sending-s.Unsent]) },
		func() error {
			w := s.restoredWindow()
			return unix.SetsockoptString(fd, unix.SOL_TCP, unix.TCP_REPAIR_WINDOW, string(unsafe.Slice((*byte)(unsafe.Pointer(&w)), unsafe.Sizeof(w))))
		},
	} {
		if err == nil {
			err = step()
		}
	}
	if err == nil { // the buffers grow by themselves again (Linux 5.15)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, 0)
	}
	return fd, err
}

// restoredWindow returns the saved window, opened far enough to send one segment of unsent data.
//
// The old node's retransmission timer can deliver that segment after the state was saved. Until the new node has sent it
// too, its kernel discards the client's acknowledgments and window updates, so a closed window would never reopen.
func (s *state) restoredWindow() [5]uint32 {
	w := s.Window
	w[sendWindow] = max(w[sendWindow], min(s.MSS, s.Unsent))
	w[maxWindow] = max(w[maxWindow], w[sendWindow])
	return w
}

// options is an array of struct tcp_repair_opt.
func (s *state) options() []byte {
	b := binary.NativeEndian.AppendUint32(nil, kindMSS)
	b = binary.NativeEndian.AppendUint32(b, s.MSS)
	for _, o := range []struct {
		bit   uint8
		kind  uint32
		value uint32
	}{{optScale, kindScale, uint32(s.SendScale) | uint32(s.RecvScale)<<16}, {optSACK, kindSACK, 0}, {optTimestamps, kindTimestamps, 0}} {
		if s.Options&o.bit != 0 {
			b = binary.NativeEndian.AppendUint32(b, o.kind)
			b = binary.NativeEndian.AppendUint32(b, o.value)
		}
	}
	return b
}

func (s *state) append(b []byte) []byte {
	b = append(b, magic...)
	b, _ = binary.Append(b, binary.BigEndian, &s.numbers) // of fixed size: it cannot fail
	for _, a := range []netip.AddrPort{s.local, s.remote} {
		addr := a.Addr().AsSlice()
		b = append(append(b, byte(len(addr))), addr...)
		b = binary.BigEndian.AppendUint16(b, a.Port())
	}
	return append(append(b, s.in...), s.out...)
}

var errCut = errors.New("the connection state is invalid or truncated")

func (s *state) parse(b []byte) error {
	rest, ok := bytes.CutPrefix(b, []byte(magic))
	n, err := binary.Decode(rest, binary.BigEndian, &s.numbers)
	if !ok || err != nil || s.Received > mostEach || s.Sending > mostEach || s.Unsent > s.Sending {
		return errCut
	}
	rest = rest[n:]
	for _, a := range []*netip.AddrPort{&s.local, &s.remote} {
		if len(rest) < 1 || len(rest) < 3+int(rest[0]) {
			return errCut
		}
		size := int(rest[0])
		addr, ok := netip.AddrFromSlice(rest[1 : 1+size])
		if !ok {
			return errCut
		}
		*a, rest = netip.AddrPortFrom(addr, binary.BigEndian.Uint16(rest[1+size:])), rest[3+size:]
	}
	if len(rest) != int(s.Received+s.Sending) {
		return errCut
	}
	s.in, s.out = rest[:s.Received:s.Received], rest[s.Received:]
	return nil
}
