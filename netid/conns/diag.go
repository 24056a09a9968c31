package conns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/netid/nlmsg"
)

// Of include/uapi/linux/sock_diag.h and inet_diag.h; see sock_diag(7).
const (
	tcpDiagGetSock   = 18 // TCPDIAG_GETSOCK
	sockDiagByFamily = 20
	sockDestroy      = 21
	diagReqBytecode  = 1 // INET_DIAG_REQ_BYTECODE
	diagBCJump       = 1 // INET_DIAG_BC_JMP
	diagBCSourceCond = 7 // INET_DIAG_BC_S_COND
	diagMsgSize      = 72
	diagIDOffset     = 4 // of struct inet_diag_sockid in struct inet_diag_msg
	diagIDSize       = 48
	diagIfOffset     = diagIDOffset + 36 // of idiag_if
)

// States of net/tcp_states.h; tcpEstablished is also that of a connected UDP socket.
const (
	tcpEstablished = 1
	tcpFinWait1    = 4
	tcpClose       = 7
	tcpCloseWait   = 8
	tcpListen      = 10
)

// List returns the TCP connections of this network namespace whose local address is one of vips and whose client may still
// wait for something from this host. It takes about a millisecond, and a microsecond for each connection.
func List(vips []netip.Addr) (Set, error) {
	d, err := openDiag()
	if err != nil {
		return nil, err
	}
	defer d.Close()
	var out Set
	for piece := range slices.Chunk(vips, diagAddresses) {
		q := diagQuery{family: unix.AF_INET, states: 1<<tcpEstablished | 1<<tcpFinWait1 | 1<<tcpCloseWait}
		for _, a := range piece {
			q.locals = append(q.locals, a.Unmap().WithZone(""))
		}
		found, err := dump(d, q.oldRequest(), tcpDiagGetSock)
		if err != nil {
			return nil, fmt.Errorf("cannot list the connections on %v: %w", piece, err)
		}
		for _, m := range found {
			out = append(out, connOf(&m))
		}
	}
	return out.sorted(), nil
}

// connOf reads a struct inet_diag_msg.
func connOf(m *[diagIDOffset + diagIDSize]byte) Conn {
	at := func(port, addr int) netip.AddrPort {
		a := netip.AddrFrom16([16]byte(m[diagIDOffset+addr:])).Unmap()
		if m[0] == unix.AF_INET {
			a = netip.AddrFrom4([4]byte(m[diagIDOffset+addr:]))
		}
		return netip.AddrPortFrom(a, binary.BigEndian.Uint16(m[diagIDOffset+port:]))
	}
	return Conn{VIP: at(0, 4), Client: at(2, 20)}
}

// oldRequest is a struct inet_diag_req, the form from before sock_diag: one walk through the kernel's table finds the sockets of both families. The
// table has a bucket for each 128 KiB of memory, most of them empty, and the walk is what a question costs.
func (q diagQuery) oldRequest() []byte {
	b := append(nlmsg.New(tcpDiagGetSock, unix.NLM_F_DUMP), q.family, 0, 0, 0)
	b = append(b, make([]byte, diagIDSize)...)
	b = binary.NativeEndian.AppendUint32(b, q.states)
	b = append(b, 0, 0, 0, 0)
	return nlmsg.Finish(nlmsg.Attr(b, diagReqBytecode, q.condition()))
}

// Destroy ends every connection of this network namespace whose local address is one of vips: TCP in any state
// from SYN on and connected UDP, IPv4, IPv6, and IPv4 in IPv6 sockets (SOCK_DESTROY of sock_diag(7), as `ss -K`). Their
// owners get ECONNABORTED. The peers hear a reset only if the gate lets it pass.
//
// Listening TCP sockets and unconnected UDP sockets are left: they hold nothing of an old tenure, and a hot standby needs
// them when the gate opens. It returns how many sockets were destroyed. An error that is unix.EOPNOTSUPP says that the
// kernel lacks CONFIG_INET_DIAG_DESTROY: kill the processes instead.
func Destroy(vips []netip.Addr) (int, error) {
	d, err := openDiag()
	if err != nil {
		return 0, err
	}
	defer d.Close()
	destroyed := 0
	for piece := range slices.Chunk(vips, diagAddresses) {
		for _, q := range queriesFor(piece) {
			found, err := list(d, q)
			if err != nil {
				return destroyed, fmt.Errorf("cannot list the sockets on %v: %w", piece, err)
			}
			n, err := destroy(d, q, found)
			destroyed += n
			if err != nil {
				return destroyed, fmt.Errorf("cannot close the sockets on %v: %w", piece, err)
			}
		}
	}
	return destroyed, nil
}

// diagAddresses is how many addresses one query asks for; its program stays far below the 64 KiB of an attribute.
const diagAddresses = 256

// diagQuery asks for the sockets of one family and protocol on some local addresses.
type diagQuery struct {
	family, protocol uint8
	states           uint32
	locals           []netip.Addr
}

// queriesFor: an IPv4 address may be that of an IPv6 socket too, as ::ffff:a.
func queriesFor(vips []netip.Addr) []diagQuery {
	var v4, both []netip.Addr
	for _, a := range vips {
		a = a.Unmap().WithZone("")
		both = append(both, a)
		if a.Is4() {
			v4 = append(v4, a)
		}
	}
	var out []diagQuery
	for family, locals := range map[uint8][]netip.Addr{unix.AF_INET: v4, unix.AF_INET6: both} {
		if len(locals) > 0 {
			out = append(out,
				diagQuery{family, unix.IPPROTO_TCP, ^uint32(1<<tcpListen | 1<<tcpClose), locals},
				diagQuery{family, unix.IPPROTO_UDP, 1 << tcpEstablished, locals})
		}
	}
	return out
}

// condition is a program for the kernel's filter, which accepts a socket whose source is one of the addresses. For each
// it has a struct inet_diag_bc_op with a struct inet_diag_hostcond; where that holds, a jump to the end follows (the end
// accepts), and where not, the next one. After the last, "not" goes 4 beyond the end, which refuses. The kernel compares
// an IPv4 condition with the ::ffff:a of an IPv6 socket as well.
func (q diagQuery) condition() []byte {
	const jump = 4
	var b []byte
	var jumps []int
	for i, a := range q.locals {
		addr := a.AsSlice()
		family := byte(unix.AF_INET6)
		if a.Is4() {
			family = unix.AF_INET
		}
		size := 4 + 8 + len(addr)
		b = append(b, diagBCSourceCond, byte(size))
		b = binary.NativeEndian.AppendUint16(b, uint16(size+jump))
		b = append(b, family, byte(8*len(addr)), 0, 0)
		b = binary.NativeEndian.AppendUint32(b, ^uint32(0)) // any port
		b = append(b, addr...)
		if i < len(q.locals)-1 {
			jumps = append(jumps, len(b))
			b = append(b, diagBCJump, jump, 0, 0)
		}
	}
	for _, at := range jumps {
		binary.NativeEndian.PutUint16(b[at+2:], uint16(len(b)-at))
	}
	return b
}

func openDiag() (*nlmsg.Socket, error) {
	s, err := nlmsg.Open(unix.NETLINK_INET_DIAG)
	if err != nil {
		return nil, fmt.Errorf("cannot list or close connections (requires CONFIG_INET_DIAG): %w", err)
	}
	return s, nil
}

// request begins one with a struct inet_diag_req_v2.
func (q diagQuery) request(typ, flags uint16, id []byte) []byte {
	b := append(nlmsg.New(typ, flags), q.family, q.protocol, 0, 0)
	return append(binary.NativeEndian.AppendUint32(b, q.states), id...)
}

// list returns the sockets.
func list(d *nlmsg.Socket, q diagQuery) ([][diagIDOffset + diagIDSize]byte, error) {
	b := q.request(sockDiagByFamily, unix.NLM_F_DUMP, make([]byte, diagIDSize))
	found, err := dump(d, nlmsg.Finish(nlmsg.Attr(b, diagReqBytecode, q.condition())), sockDiagByFamily)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EINVAL) && q.family == unix.AF_INET6 {
		return nil, nil // no such protocol or family in this kernel
	}
	return found, err
}

// dump returns the beginning of each struct inet_diag_msg of an answer, up to the end of its struct inet_diag_sockid.
func dump(d *nlmsg.Socket, msg []byte, kind uint16) (found [][diagIDOffset + diagIDSize]byte, err error) {
	err = d.Dump(msg, kind, func() { found = nil }, func(body []byte) {
		if len(body) >= diagMsgSize {
			found = append(found, [diagIDOffset + diagIDSize]byte(body))
		}
	})
	return found, err
}

// destroy ends the sockets that are still there.
func destroy(d *nlmsg.Socket, q diagQuery, found [][diagIDOffset + diagIDSize]byte) (n int, err error) {
	for _, m := range found {
		switch err := d.Do(nlmsg.Finish(q.request(sockDestroy, unix.NLM_F_ACK, m[diagIDOffset:])))[0]; {
		case err == nil:
			n++
		case errors.Is(err, unix.EOPNOTSUPP):
			return n, fmt.Errorf("the kernel cannot close sockets (CONFIG_INET_DIAG_DESTROY is not set); stop the processes instead: %w", err)
		case errors.Is(err, unix.EPERM):
			return n, fmt.Errorf("closing the sockets of other processes requires CAP_NET_ADMIN: %w", err)
		case !errors.Is(err, unix.ENOENT): // closed by itself meanwhile
			return n, err
		}
	}
	return n, nil
}

// Attributes of struct inet_diag_msg that say more of a socket.
const (
	diagOnlyV6 = 11 // INET_DIAG_SKV6ONLY
	diagCgroup = 21 // INET_DIAG_CGROUP_ID
)

// Listener is a TCP socket that waits for connections, or an unconnected UDP socket.
type Listener struct {
	Addr   netip.Addr // the zero Addr: all addresses, of both families
	Port   uint16
	UDP    bool
	Cgroup uint64 // of the process that has made it: the number of the directory (inode); 0: the kernel does not say
}

// Listeners returns the TCP listeners of this network namespace.
func Listeners() ([]Listener, error) { return listeners(unix.IPPROTO_TCP, tcpListen) }

// UDPListeners returns the UDP listeners of this network namespace. It needs the kernel module udp_diag.
// It omits sockets that are bound to a device, because DHCP servers share their port that way.
func UDPListeners() ([]Listener, error) { return listeners(unix.IPPROTO_UDP, tcpClose) }

func listeners(protocol, state uint8) ([]Listener, error) {
	d, err := openDiag()
	if err != nil {
		return nil, err
	}
	defer d.Close()
	var out []Listener
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		q := diagQuery{family: family, protocol: protocol, states: 1 << state}
		req := nlmsg.Finish(q.request(sockDiagByFamily, unix.NLM_F_DUMP, make([]byte, diagIDSize)))
		var found []Listener
		err := d.Dump(req, sockDiagByFamily, func() { found = nil }, func(body []byte) {
			if len(body) >= diagMsgSize && (protocol == unix.IPPROTO_TCP || binary.NativeEndian.Uint32(body[diagIfOffset:]) == 0) {
				l := listenerOf(body)
				l.UDP = protocol == unix.IPPROTO_UDP
				found = append(found, l)
			}
		})
		out = append(out, found...)
		if err != nil && family == unix.AF_INET { // a kernel may have no IPv6
			return nil, fmt.Errorf("cannot list the listening sockets: %w", err)
		}
	}
	return out, nil
}

// listenerOf reads a struct inet_diag_msg and its attributes.
func listenerOf(body []byte) Listener {
	at := connOf((*[diagIDOffset + diagIDSize]byte)(body)).VIP
	l := Listener{Addr: at.Addr(), Port: at.Port()}
	only := false
	nlmsg.Attrs(body[diagMsgSize:], func(typ uint16, value []byte) {
		switch {
		case typ == diagOnlyV6 && len(value) > 0:
			only = value[0] != 0
		case typ == diagCgroup && len(value) >= 8:
			l.Cgroup = binary.NativeEndian.Uint64(value)
		}
	})
	if l.Addr == netip.IPv6Unspecified() && !only {
		l.Addr = netip.Addr{}
	}
	return l
}

// Clashes says that two programs on one host could not have both of these.
func (l Listener) Clashes(m Listener) bool {
	if l.Port != m.Port || l.UDP != m.UDP {
		return false
	}
	if !l.Addr.IsValid() || !m.Addr.IsValid() {
		return true
	}
	return l.Addr == m.Addr || l.Addr.Is4() == m.Addr.Is4() && (l.Addr.IsUnspecified() || m.Addr.IsUnspecified())
}

// String is as ParseListener reads it: ":80" for all addresses.
func (l Listener) String() string {
	if !l.Addr.IsValid() {
		return ":" + strconv.Itoa(int(l.Port))
	}
	return netip.AddrPortFrom(l.Addr, l.Port).String()
}

// ParseListener reads what String has written.
func ParseListener(s string) (Listener, error) {
	if len(s) > 0 && s[0] == ':' {
		port, err := strconv.ParseUint(s[1:], 10, 16)
		return Listener{Port: uint16(port)}, err
	}
	a, err := netip.ParseAddrPort(s)
	return Listener{Addr: a.Addr(), Port: a.Port()}, err
}
